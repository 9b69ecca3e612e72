// Package demo shows a cluster, the order services, a crash and a rebuild with real processes. It starts
// them from the running program, which must have the commands serve and demo-role.
package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/services/shop"
)

const (
	// Timeout bounds the demo: with --exit it ends within 90 s.
	Timeout = 85 * time.Second
	// Nodes is the size of the cluster.
	Nodes = 3
	// DefaultGatewayPort is the first of the order services' ports unless the user names another.
	DefaultGatewayPort = 8088

	orderCount = 200
)

// Config has the flags of the demo.
type Config struct {
	Exit bool   // end after the last step
	Data string // empty for a temporary directory

	// Each port is the first of a range. For 0, the demo takes the default or the next free ones.
	KafkaPort, HTTPPort, RaftPort, GatewayPort int
}

// demo has the flags and the processes of the demo.
type demo struct {
	Config

	stage   *stage
	cluster cluster
	shop    demoShop
}

// Run creates the data directory, runs all steps and stops everything.
func Run(ctx context.Context, out io.Writer, config Config) error {
	d := &demo{Config: config, stage: newStage(out)}
	if err := d.choosePorts(); err != nil {
		return err
	}
	remove, err := d.directory()
	if err != nil {
		return err
	}
	defer remove()
	defer d.close()
	touring, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if err := d.runSteps(touring); err != nil {
		return d.exitError(ctx.Err() != nil, err)
	}
	if d.Exit {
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
	c.Nodes, c.Host = Nodes, "127.0.0.1"
	c.KafkaPort, c.HTTPPort, c.RaftPort = d.KafkaPort, d.HTTPPort, d.RaftPort
	ranges := []struct {
		flag            string
		first           *int
		standard, count int
	}{
		{"kafka-port", &c.KafkaPort, localcluster.DefaultKafkaPort, c.Nodes},
		{"http-port", &c.HTTPPort, localcluster.DefaultHTTPPort, c.Nodes},
		{"raft-port", &c.RaftPort, localcluster.DefaultRaftPort, c.Nodes},
		{"gateway-port", &d.GatewayPort, DefaultGatewayPort, len(shop.Roles())},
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
	case interrupted && !d.Exit:
		return nil
	case interrupted:
		return errors.New("the demo was interrupted; run it again")
	}
	d.stage.failed()
	if d.Data != "" {
		return command.WithHint(err, "the logs are in %s", d.cluster.logs())
	}
	return command.WithHint(err, "run it again with --data DIRECTORY to keep the logs")
}

// directory creates the data directory. remove deletes a temporary one.
func (d *demo) directory() (remove func(), err error) {
	if d.Data == "" {
		dir, err := os.MkdirTemp("", "stela-demo-")
		if err != nil {
			return nil, fmt.Errorf("create a temporary directory: %w", err)
		}
		d.cluster.Data = dir
		return func() { _ = os.RemoveAll(dir) }, nil // files that remain in a temporary directory do no harm
	}
	entries, err := os.ReadDir(d.Data)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read the data directory: %w", err)
	}
	if len(entries) > 0 {
		return nil, command.WithHint(fmt.Errorf("directory %s is not empty", d.Data), "use a new or empty directory")
	}
	if err := os.MkdirAll(d.Data, private.DirMode); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	private.AdoptEmpty(d.Data)
	d.cluster.Data = d.Data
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
		{fmt.Sprintf("place %d more orders, and kill the leader meanwhile", orderCount), d.showOrders},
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
	localcluster.StopAll(d.cluster.running())
}
