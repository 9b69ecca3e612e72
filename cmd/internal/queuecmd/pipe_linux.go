package queuecmd

import "golang.org/x/sys/unix"

// isEmpty reports whether the reader has taken all that was written.
func (p *outputPipe) isEmpty() (bool, error) {
	unread, err := unix.IoctlGetUint32(int(p.file.Fd()), unix.TIOCINQ)
	return unread == 0, err
}
