// Command stela is the server, the tools for clusters and for the files of
// stopped nodes, and the demo, in one binary.
//
// Started under the name of one of Kafka's scripts, it is that script.
//
// This package only assembles the program. Each group of commands is a package
// in cmd/internal whose name ends in "cmd". Most flags can also be set by an
// environment variable or in the YAML file that --config names;
// command.ApplySettings says which one wins.
//
// An error is one line on standard error with the cause and the next step. The
// exit status is 0, 1 for a failure, 2 for wrong usage, and 3 for a node that
// must stay down.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/scripts"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process at once
	args := os.Args[1:]
	if scripts.Known(os.Args[0]) { // A symlink has the name of one of Kafka's scripts.
		args = os.Args
	}
	status := run(ctx, &cli.Terminal{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.LookupEnv}, args)
	stop()
	os.Exit(status)
}

// run executes one command line and returns the exit status. The first argument may also be the name of one of Kafka's scripts.
func run(ctx context.Context, t *cli.Terminal, args []string) int {
	if len(args) > 0 && scripts.Known(args[0]) {
		return scripts.Run(ctx, scripts.Terminal{In: t.In, Out: t.Out, Err: t.Err}, args[0], args[1:])
	}
	root := newRoot(t)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(backups.ReportRetries(ctx, t.Err))
	if err == nil {
		return 0
	}
	return cli.Report(t.Err, cmd, err)
}
