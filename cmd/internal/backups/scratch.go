package backups

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/tempdir"
)

// newScratch creates the directory for a temporary restore. No erasure reaches that copy of the data, so a
// dropped terminal must not end the process before remove is called. SIGTERM must end ctx.
func newScratch(ctx context.Context, parent string, warnings io.Writer) (path string, remove func(), _ error) {
	command.SurviveClosedOutput()
	stop := terminateOnHangup(ctx)
	dir, err := tempdir.New(cmp.Or(parent, os.TempDir()), "stela-restore-")
	if err != nil {
		stop()
		return "", nil, err
	}
	return dir.Path, func() {
		defer stop()
		if err := dir.Remove(); err != nil {
			fmt.Fprintf(warnings, "warning: delete %s by hand: %v\n", dir.Path, err)
		}
	}, nil
}

// terminateOnHangup turns SIGHUP into SIGTERM until stop is called. It does so only once, and not after ctx
// has ended: both the kernel and the shell send SIGHUP, and a second SIGTERM would skip the cleanup.
func terminateOnHangup(ctx context.Context) (stop func()) {
	if signal.Ignored(syscall.SIGHUP) { // It is ignored under nohup.
		return func() {}
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	ctx, cancel := context.WithCancel(ctx)
	go func() { // ends with ctx
		select {
		case <-hangups:
			_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // A process may always signal itself.
		case <-ctx.Done():
		}
	}()
	return func() {
		cancel()
		signal.Stop(hangups)
	}
}
