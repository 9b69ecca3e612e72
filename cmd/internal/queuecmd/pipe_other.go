//go:build !linux

package queuecmd

// isEmpty reports whether the reader has taken all that was written. On macOS, the size of a pipe is the
// number of its unread bytes. It is 0 once the reader has left, which proves nothing.
func (p *outputPipe) isEmpty() (bool, error) {
	info, err := p.file.Stat()
	return err == nil && info.Size() == 0 && !p.isClosed(), err
}
