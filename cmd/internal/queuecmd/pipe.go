package queuecmd

import (
	"context"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/stela-db/stela/internal/sleep"
)

// No event tells a writer that its pipe is empty, so it looks again after pauses that double between these bounds.
const firstPipePause, maxPipePause = 20 * time.Microsecond, 20 * time.Millisecond

// An outputPipe is the writing end of a pipe. A write to it succeeds long before the reader takes the bytes, if it ever does.
type outputPipe struct{ file *os.File }

// pipeOf returns nil unless the output is a pipe.
func pipeOf(out io.Writer) *outputPipe {
	if file, ok := out.(*os.File); ok && hasMode(file, os.ModeNamedPipe) {
		return &outputPipe{file}
	}
	return nil
}

// feedsProgram reports whether another program reads the output. Node.js and ksh make their pipes of sockets.
func feedsProgram(out io.Writer) bool {
	file, ok := out.(*os.File)
	return ok && hasMode(file, os.ModeNamedPipe|os.ModeSocket)
}

func hasMode(file *os.File, anyOf os.FileMode) bool {
	info, err := file.Stat()
	return err == nil && info.Mode()&anyOf != 0
}

// isClosed reports whether the reader has left.
func (p *outputPipe) isClosed() bool {
	polled := []unix.PollFd{{Fd: int32(p.file.Fd()), Events: unix.POLLOUT}}
	_, err := unix.Poll(polled, 0)
	return err == nil && polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}

// awaitReader waits until the reader has taken all bytes. If it leaves first, the error is that of a write to a closed pipe.
func (p *outputPipe) awaitReader(ctx context.Context) error {
	for pause := firstPipePause; ; pause = min(2*pause, maxPipePause) {
		closed, interrupted := p.isClosed(), ctx.Err() // They come first, because a reader may take the bytes and then leave.
		switch empty, err := p.isEmpty(); {
		case empty || err != nil:
			return err
		case closed:
			return &os.PathError{Op: "write", Path: p.file.Name(), Err: syscall.EPIPE}
		case interrupted != nil:
			return interrupted
		}
		_ = sleep.For(ctx, pause) // The next round looks once more.
	}
}
