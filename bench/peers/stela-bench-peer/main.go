package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

const usage = `usage: stela-bench-peer nats|postgresql|rabbitmq [flags] version
       stela-bench-peer nats|postgresql|rabbitmq [flags] run WORKLOAD DIR [CONFIG]
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := command(ctx, os.Args[1:], os.Stdin, os.Stdout); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			fmt.Fprint(os.Stderr, usage)
			os.Exit(2)
		}
		fmt.Fprintln(os.Stderr, "stela-bench-peer:", err)
		os.Exit(1)
	}
}

// A peer is a system to measure. Its servers are started and stopped once.
type peer interface {
	// version returns the installed version, or an error that says what is missing.
	version(ctx context.Context) (string, error)
	// start starts the servers in dir and prepares them for the workload. The caller must call stop,
	// also after an error.
	start(ctx context.Context, dir string, w workload) error
	// processes returns the servers' process ids, one for each node.
	processes() []int
	stop()
}

// A logPeer is a peer that runs the workloads with records and streams.
type logPeer interface {
	// store writes one record of the workload and waits for the acknowledgement. In the workload with streams
	// it appends an event with the condition that the stream's last event is the last one that the clients of
	// this process know; otherwise there is a conflict.
	store(ctx context.Context, stream int, value []byte) (conflict bool, err error)
	// replay reads the events of all streams in the fastest way that the peer has, and
	// returns their number and the bytes of their values.
	replay(ctx context.Context) (events, bytes int64, err error)
}

// command runs the command in args. It writes to out, and stops a run when in is closed.
func command(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if len(args) == 0 {
		return flag.ErrHelp
	}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.Usage = func() {}
	flags.SetOutput(io.Discard)
	var p peer
	switch args[0] {
	case "nats":
		n := &natsPeer{}
		flags.StringVar(&n.sync, "sync", syncDefault, "when JetStream syncs: default or always")
		flags.StringVar(&n.server, "server", "", "path of nats-server (default: next to this program, or on PATH)")
		p = n
	case "postgresql":
		s := &postgres{}
		flags.StringVar(&s.bin, "bin", "", "directory of initdb and postgres (default: Debian's, or that on PATH)")
		p = s
	case "rabbitmq":
		r := &rabbit{}
		flags.StringVar(&r.bin, "bin", "", "directory of rabbitmq-server (default: that on PATH, or Debian's)")
		flags.IntVar(&r.queues, "queues", 6, "number of quorum queues")
		flags.IntVar(&r.prefetch, "prefetch", 500, "unacknowledged messages per worker")
		flags.IntVar(&r.window, "window", 1000, "unconfirmed messages per queue")
		p = r
	default:
		return fmt.Errorf("no peer %q: use nats, postgresql or rabbitmq", args[0])
	}
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	switch rest := flags.Args(); {
	case len(rest) == 1 && rest[0] == "version":
		version, err := p.version(ctx)
		if err == nil {
			fmt.Fprintln(out, version)
		}
		return err
	case (len(rest) == 3 || len(rest) == 4) && rest[0] == "run":
		w, err := parseWorkload(rest[1], rest[3:])
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		// It ends with this process. The caller keeps the pipe open for as long as the run may last.
		go func() {
			_, _ = io.Copy(io.Discard, in)
			cancel(errors.New("standard input was closed"))
		}()
		err = run(ctx, p, rest[2], w, &events{out: out})
		if cause := context.Cause(ctx); err != nil && cause != nil {
			return fmt.Errorf("%w (%w)", err, cause)
		}
		return err
	}
	return flag.ErrHelp
}
