// Command shop runs the order services and is their command line: it places orders, shows their status, and rebuilds a
// service's state from the log.
//
// It has one file per command; the services are in services/shop. Every flag is also a key of the YAML file that
// --config names and an environment variable (--data: SHOP_DATA).
//
// An error is one line on standard error with the cause and the next step. The exit
// status is 0, 1 for a failure and 2 for wrong usage.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/internal/timerslack"
)

func main() {
	timerslack.Raise()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := run(ctx, terminal{Out: os.Stdout, Err: os.Stderr, Getenv: os.LookupEnv}, os.Args[1:])
	stop()
	os.Exit(status)
}

// A terminal is a command's output and environment.
type terminal struct {
	Out    io.Writer
	Err    io.Writer
	Getenv func(string) (string, bool)
}

// run executes one command line and returns the exit status.
func run(ctx context.Context, t terminal, args []string) int {
	root := newRoot(t)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(backups.ReportRetries(ctx, t.Err))
	if err == nil {
		return 0
	}
	return report(t.Err, cmd, err)
}
