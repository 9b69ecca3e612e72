package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/private"
)

const (
	// demoTimeout bounds the demo: with --exit it ends within 90 s.
	demoTimeout = 85 * time.Second
	demoNodes   = 3
	demoOrders  = 200

	defaultShopPort = 8088
)

// demo has the flags and the processes of the demo.
type demo struct {
	*globalFlags
	exit bool
	data string

	stage   *demoOutput
	cluster demoCluster
	shop    demoShop
}

func newDemo(g *globalFlags) *cobra.Command {
	d := &demo{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo with a cluster, order services, a crash and a rebuild",
		Long: `A demonstration with real processes on this machine:

1. Three nodes form a cluster, and the order services start on it.
2. An unmodified kafkajs client places an order (franz-go without node or npm).
3. 200 more orders arrive. Meanwhile the leader is killed with kill -9.
4. Every order is accounted for.
5. The payment service's database is deleted, and rebuilt from the log with the
   same digest.

Everything then keeps running until Ctrl-C. If the default ports are in use, the
demo picks others. Unless you pass --data, the data goes into a temporary
directory that is removed on exit.`,
		Example: `  stela demo
  stela demo --exit --data /tmp/demo`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return d.run(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&d.exit, "exit", false, "exit after the last step, with status 0 if every step succeeded and 1 otherwise")
	flags.StringVar(&d.data, "data", "", "an empty or new `directory` for the data, which is kept")
	return cmd
}

// run creates the data directory, runs all steps and stops everything.
func (d *demo) run(ctx context.Context) error {
	d.stage = newStage(d.Out)
	remove, err := d.directory()
	if err != nil {
		return err
	}
	defer remove()
	defer d.close()
	touring, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()
	if err := d.runSteps(touring); err != nil {
		return d.exitError(ctx.Err() != nil, err)
	}
	if d.exit {
		d.stage.printLine("Everything worked.")
		return nil
	}
	d.printNextSteps()
	<-ctx.Done()
	d.stage.printLine("Stopping.")
	return nil
}

// exitError returns the error of a demo that did not reach its end. Ctrl-C is a normal way to leave it, except with --exit,
// whose status 0 means that everything worked.
func (d *demo) exitError(interrupted bool, err error) error {
	switch {
	case interrupted && !d.exit:
		return nil
	case interrupted:
		return errors.New("the demo was interrupted; run it again")
	}
	d.stage.failed()
	if d.data != "" {
		return command.WithHint(err, "the logs are in %s", d.cluster.logs())
	}
	return command.WithHint(err, "run it again with --data DIRECTORY to keep the logs")
}

// directory creates the data directory. remove deletes a temporary one.
func (d *demo) directory() (remove func(), err error) {
	if d.data == "" {
		dir, err := os.MkdirTemp("", "stela-demo-")
		if err != nil {
			return nil, fmt.Errorf("create a temporary directory: %w", err)
		}
		d.cluster.Data = dir
		return func() { _ = os.RemoveAll(dir) }, nil // files that remain in a temporary directory do no harm
	}
	entries, err := os.ReadDir(d.data)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read the data directory: %w", err)
	}
	if len(entries) > 0 {
		return nil, command.WithHint(fmt.Errorf("directory %s is not empty", d.data), "use a new or empty directory")
	}
	if err := os.MkdirAll(d.data, private.DirMode); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	private.AdoptEmpty(d.data)
	d.cluster.Data = d.data
	return func() {}, nil
}

// runSteps runs the steps in order.
func (d *demo) runSteps(ctx context.Context) error {
	for _, part := range []struct {
		title string
		show  func(context.Context) error
	}{
		{"start a cluster of three processes", d.showCluster},
		{"start the order services, each a process with its own database", d.showShop},
		{"place an order with a Kafka client", d.showArticle},
		{fmt.Sprintf("place %d more orders, and kill the leader meanwhile", demoOrders), d.showOrders},
		{"account for every order", d.showAccounts},
		{"delete payment's database and rebuild it from the log", d.showRebuild},
	} {
		d.stage.startPart(part.title)
		if err := part.show(ctx); err != nil {
			return fmt.Errorf("%s: %w", part.title, err)
		}
		d.stage.endPart()
	}
	return nil
}

// close stops all processes, the services first.
func (d *demo) close() {
	d.shop.stop()
	stopAll(d.cluster.running())
}
