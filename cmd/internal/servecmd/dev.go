package servecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/tempdir"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server"
)

const (
	// devPrefix begins the name of a development node's temporary data directory.
	devPrefix = "stela-dev-"
	// devReadyInterval is how often a development node checks whether it is ready. Every test waits for that.
	devReadyInterval = 5 * time.Millisecond
	// devStartTimeout bounds the whole start, so that a test fails instead of waiting for a full disk.
	devStartTimeout = time.Minute
	// devStopTimeout bounds the shutdown, since a second Ctrl-C does not end a development node.
	devStopTimeout = 5 * time.Second
	// parentCheckInterval is how often --exit-with-parent looks at the parent process.
	parentCheckInterval = 200 * time.Millisecond
)

// setDevDefaults sets the broker configs in which a development node differs. --broker-config overrides them.
func setDevDefaults(config *server.Config) {
	for name, value := range map[string]string{
		"group.initial.rebalance.delay.ms": "0",
		"schema.registry.enable":           "true",
	} {
		if _, given := config.BrokerConfigs[name]; !given {
			config.BrokerConfigs[name] = value
		}
	}
}

// runDev runs a development node.
func (c *serve) runDev(cmd *cobra.Command) (err error) {
	if c.isPod() {
		return command.Usagef("--dev runs a single throwaway node, which cannot be a pod of the Helm chart; leave out --dev or the --pod flags")
	}
	// A test runner that has exited no longer reads the log, and SIGPIPE would leave the directory behind.
	command.SurviveClosedOutput()
	ctx, stop := devContext(cmd.Context(), c.withParent)
	defer stop()
	if command.SourceOf(cmd.Flag("direct-io")) == command.Unset {
		c.directIO = false // The page cache is shared, whereas each node would fill a recent cache of its own.
	}
	if command.SourceOf(cmd.Flag("data")) == command.Unset {
		if c.temporary, err = tempdir.New(os.TempDir(), devPrefix); err != nil {
			return command.WithHint(err, "set TMPDIR to a writable directory, or name one with --data")
		}
		defer func() { err = errors.Join(err, c.temporary.Remove()) }()
		c.data = c.temporary.Path
	}
	if err := cmp.Or(c.checkContainer(cmd), c.applySecure(cmd)); err != nil {
		return err
	}
	return superviseDev(ctx, func(ctx context.Context, onReady func()) error {
		c.onReady = onReady
		return c.run(ctx)
	})
}

// superviseDev runs a node, and gives up on one that takes too long to become ready or to stop.
func superviseDev(ctx context.Context, run func(ctx context.Context, onReady func()) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	late := time.NewTimer(devStartTimeout)
	defer late.Stop()
	stopped := make(chan error, 1)
	go func() { stopped <- run(ctx, func() { late.Stop() }) }() // ends with ctx, or else with the process
	var notReady error
	select {
	case err := <-stopped:
		return err
	case <-late.C:
		notReady = fmt.Errorf("the node is not ready after %s; its log has the reason", devStartTimeout)
		cancel()
	case <-ctx.Done():
	}
	select {
	case err := <-stopped:
		return cmp.Or(notReady, err)
	case <-time.After(devStopTimeout):
		return cmp.Or(notReady, fmt.Errorf("the node has not stopped within %s, and exits without a clean shutdown", devStopTimeout))
	}
}

// devContext returns a context that ends when a development node should stop. Until stop is called, further
// signals have no effect: after Ctrl-C, a node gets one from the terminal and one from the test's cleanup.
func devContext(parent context.Context, withParent bool) (ctx context.Context, stop func()) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // It is ignored under nohup.
		signals = append(signals, syscall.SIGHUP)
	}
	signalled, stopCatching := signal.NotifyContext(parent, signals...)
	ctx, cancel := context.WithCancel(signalled)
	if withParent {
		// Linux's parent-death signal would already come at the end of the thread that started the node.
		starter := os.Getppid()
		go func() { // ends with ctx
			defer cancel()
			for os.Getppid() == starter {
				if sleep.For(ctx, parentCheckInterval) != nil {
					return
				}
			}
		}()
	}
	return ctx, func() {
		cancel()
		stopCatching()
	}
}

// devAddresses is the line that a development node prints. Its fields are part of the API.
type devAddresses struct {
	Kafka     string            `json:"kafka"`
	HTTP      string            `json:"http"`
	Data      string            `json:"data"`
	Listeners map[string]string `json:"listeners"`
}

// announceDev says what becomes of the node's data, waits until it is ready, and prints its addresses.
func (c *serve) announceDev(ctx context.Context, node *server.Server, config server.Config) error {
	if c.temporary != nil {
		config.Logger.Warn("this is a development node: its data will be deleted when it exits", "data", config.Data)
	} else {
		config.Logger.Info("this development node keeps its data, because --data or STELA_DATA names the directory", "data", config.Data)
	}
	started, reported := time.Now(), false
	for reason := node.Ready(); reason != nil; reason = node.Ready() {
		if time.Since(started) > cli.ProgressAfter && !reported {
			config.Logger.Info("node is not ready yet", "reason", reason)
			reported = true
		}
		select {
		case <-time.After(devReadyInterval):
		case <-ctx.Done():
			return nil
		}
	}
	c.onReady()
	data, err := filepath.Abs(config.Data)
	if err != nil {
		return err
	}
	addresses := node.Addresses()
	line := devAddresses{HTTP: localAddress(addresses.HTTP), Data: data, Listeners: map[string]string{}}
	for name, address := range addresses.Kafka {
		line.Listeners[name] = localAddress(address)
	}
	line.Kafka = line.Listeners[cmp.Or(config.Kafka[0].Name, "PLAINTEXT")]
	if c.secure {
		printFirstCommands(c.Err, config.Certs, line.Kafka) // Standard output has only the addresses.
	}
	if err := json.NewEncoder(c.Out).Encode(line); err != nil {
		return fmt.Errorf("print the addresses: %w", err)
	}
	return nil
}

// exit ends the process without a shutdown, after a fatal error.
func (c *serve) exit(status int) {
	if c.temporary != nil {
		time.AfterFunc(time.Second, func() { os.Exit(status) }) // The disk may hang.
		_ = c.temporary.Remove()                                // The next development node deletes what is left.
	}
	os.Exit(status)
}
