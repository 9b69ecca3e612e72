// Package baseline has what the monolith and the HTTP services of the architecture matrix share:
// the frame of a program, calls between programs, and their retry policy.
//
// The modules of the shop are in the packages below. The monolith links all of them and gives them
// one database, and each HTTP service links one. They use the database and the HTTP server of the
// event-driven services, so that the matrix compares designs and not libraries.
package baseline

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// drainTimeout is how long a program that is told to stop waits for its requests.
const drainTimeout = 5 * time.Second

// Options select the form of a baseline.
type Options struct {
	Port      int  // of the public API; see Address
	Queue     bool // acknowledge an order once it is in a durable job queue
	Resilient bool // make calls with timeouts, retries and a circuit breaker
	History   bool // record each step of an order in an audit table
}

// A Program is one process with one database.
type Program struct {
	Options
	Web *web.Server

	database *state.Database
	mu       sync.Mutex // serializes updates
}

// NewProgram returns a program without modules.
func NewProgram(options Options, database *state.Database) *Program {
	p := &Program{Options: options, Web: web.NewServer("baseline", nil), database: database}
	p.Web.Handle(http.MethodGet, "/readyz", func(r *web.Request) error { return r.JSON(http.StatusOK, "ready") })
	return p
}

// Main sets up the modules of a program and serves them at the role's address until SIGTERM.
func Main(role Role, setUp func(*Program) error) {
	var options Options
	data := flag.String("data", "baseline-data", "directory of the database")
	flag.IntVar(&options.Port, "port", 8088, "port of the public API; the other programs use the ports after it")
	flag.BoolVar(&options.Queue, "queue", false, "process orders from a durable job queue")
	flag.BoolVar(&options.Resilient, "resilient", false, "use timeouts, retries and a circuit breaker")
	flag.BoolVar(&options.History, "history", false, "keep an audit table")
	flag.Parse()
	if err := serve(role, options, *data, setUp); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// serve leaves the database open, since jobs run until the process exits. Everything that was
// acknowledged has been synced.
func serve(role Role, options Options, data string, setUp func(*Program) error) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	listener, err := net.Listen("tcp", Address(options.Port, role))
	if err != nil {
		return err
	}
	database, err := state.Open(state.Config{Dir: data})
	if err != nil {
		return err
	}
	p := NewProgram(options, database)
	if err := setUp(p); err != nil {
		return err
	}
	served := make(chan error, 1)
	go func() { served <- p.Web.Serve(listener) }() // Close stops it.
	select {
	case err := <-served:
		return err
	case <-ctx.Done():
	}
	closing, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	return errors.Join(p.Web.Close(closing), p.Sync())
}

// Read runs a transaction that writes nothing.
func (p *Program) Read(read func(*state.Tx)) error {
	tx := p.database.Begin()
	defer tx.Discard()
	read(tx)
	return tx.Err()
}

// Update commits a transaction, which is durable after the next Sync.
func (p *Program) Update(update func(*state.Tx)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	tx := p.database.Begin()
	update(tx)
	return tx.Commit()
}

// Sync makes all updates durable. Concurrent calls share one write to the disk.
func (p *Program) Sync() error { return p.database.Sync() }
