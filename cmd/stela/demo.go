package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/services"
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

	gatewayPort int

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

1. Three nodes form a cluster.
2. The order services start on it.
3. An unmodified kafkajs client places an order (franz-go without node or npm).
4. 200 more orders arrive. Meanwhile the leader is killed with kill -9.
5. Every order is accounted for.
6. The payment service's database is deleted, and rebuilt from the log with the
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
	const orFree = ", or the next free ones)"
	flags.IntVar(&d.cluster.KafkaPort, "kafka-port", 0, fmt.Sprint("the first of three Kafka ports (default ", defaultKafkaPort, orFree))
	flags.IntVar(&d.cluster.HTTPPort, "http-port", 0, fmt.Sprint("the first of three HTTP ports (default ", defaultHTTPPort, orFree))
	flags.IntVar(&d.cluster.RaftPort, "raft-port", 0, fmt.Sprint("the first of three Raft ports (default ", defaultRaftPort, orFree))
	flags.IntVar(&d.gatewayPort, "gateway-port", 0, fmt.Sprint("the first of the order services' ports (default ", defaultShopPort, orFree))
	return cmd
}

// run creates the data directory, runs all steps and stops everything.
func (d *demo) run(ctx context.Context) error {
	d.stage = newStage(d.Out)
	if err := d.choosePorts(); err != nil {
		return err
	}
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

// choosePorts checks the ports that flags name, and finds free ones for the others.
func (d *demo) choosePorts() error {
	c := &d.cluster
	c.Nodes, c.Host = demoNodes, "127.0.0.1"
	ranges := []struct {
		flag            string
		first           *int
		standard, count int
	}{
		{"kafka-port", &c.KafkaPort, defaultKafkaPort, c.Nodes},
		{"http-port", &c.HTTPPort, defaultHTTPPort, c.Nodes},
		{"raft-port", &c.RaftPort, defaultRaftPort, c.Nodes},
		{"gateway-port", &d.gatewayPort, defaultShopPort, len(services.Roles())},
	}
	for i, r := range ranges {
		named := *r.first
		if named < 0 || named+r.count-1 > math.MaxUint16 {
			return command.Usagef("--%s is %d; the demo needs %d consecutive ports between 1 and 65535", r.flag, named, r.count)
		}
		free, err := process.FreePorts(c.Host, cmp.Or(named, r.standard), r.count)
		switch *r.first = free; {
		case err != nil:
			return err
		case named != 0 && free != named:
			return command.WithHint(fmt.Errorf("one of the ports %d to %d is in use", named, named+r.count-1), "try --%s %d", r.flag, free)
		case named == 0 && free != r.standard:
			d.stage.printLine("The default ports are in use; continuing with --%s %d.", r.flag, free)
		}
		for _, other := range ranges[:i] {
			if free < *other.first+other.count && *other.first < free+r.count {
				return command.Usagef("the %d ports from --%s overlap the %d from --%s", r.count, r.flag, other.count, other.flag)
			}
		}
	}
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
