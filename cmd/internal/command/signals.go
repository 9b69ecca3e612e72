package command

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// interruptTimeout is how long Ctrl-C waits for acknowledgements. A second one ends the process at once.
const interruptTimeout = 5 * time.Second

// SendingContext returns a context that ends a few seconds after ctx: Ctrl-C stops reading, but records that were read are still sent.
func SendingContext(ctx context.Context) (context.Context, context.CancelFunc) {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(interruptTimeout, cancel) })
	return sending, func() {
		stop()
		cancel()
	}
}

// SurviveClosedOutput makes a write to a closed standard output, as after "| head", fail instead of ending the process. A consumer can
// then leave its group.
func SurviveClosedOutput() { signal.Ignore(syscall.SIGPIPE) }

// IsClosedOutput reports whether err is that of such a write.
func IsClosedOutput(err error) bool {
	failed, ok := errors.AsType[*os.PathError](err) // not a connection's
	return ok && errors.Is(failed, syscall.EPIPE)
}
