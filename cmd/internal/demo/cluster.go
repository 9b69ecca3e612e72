package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/process"
)

// A cluster has the demo's nodes.
type cluster struct {
	localcluster.Cluster
	nodes []*process.Process // by node number minus one
	files []*os.File         // log files
}

// logs returns the directory with the logs of all processes.
func (c *cluster) logs() string { return filepath.Join(c.Data, "logs") }

// running returns the processes that were started.
func (c *cluster) running() []*process.Process {
	var all []*process.Process
	for _, node := range c.nodes {
		if node != nil {
			all = append(all, node)
		}
	}
	return all
}

// logFile opens a process's log for appending.
func (c *cluster) logFile(name string) (*os.File, error) {
	if err := os.MkdirAll(c.logs(), private.DirMode); err != nil {
		return nil, fmt.Errorf("create the directory for logs: %w", err)
	}
	file, err := os.OpenFile(filepath.Join(c.logs(), name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, private.FileMode)
	if err != nil {
		return nil, fmt.Errorf("open a log file: %w", err)
	}
	c.files = append(c.files, file)
	return file, nil
}

// startNode starts or restarts a node. Its output is appended to its log file.
func (c *cluster) startNode(node int) error {
	log, err := c.logFile("node-" + strconv.Itoa(node))
	if err != nil {
		return err
	}
	p, err := c.Start(node, log, "")
	if err != nil {
		return err
	}
	c.nodes[node-1] = p
	return nil
}

func (d *demo) showCluster(ctx context.Context) error {
	c := &d.cluster
	c.Extra = []string{"--disk-hang", "20s"} // other programs may keep the disk busy
	c.nodes = make([]*process.Process, c.Nodes)
	start := time.Now()
	for node := 1; node <= c.Nodes; node++ {
		if err := c.startNode(node); err != nil {
			return err
		}
		d.stage.printLine("node %d: process %d, kafka %s, http %s", node, c.nodes[node-1].ID(), c.Kafka(node), c.HTTP(node))
	}
	if err := c.allReady(ctx); err != nil {
		return err
	}
	d.stage.printLine("formed and ready after %.2f s; data in %s", time.Since(start).Seconds(), c.Data)
	return nil
}

// allReady waits until all nodes are ready. It fails if one ends.
func (c *cluster) allReady(ctx context.Context) error {
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for i, p := range c.nodes {
		go func() { // ends with the node, or when the context is cancelled
			select {
			case <-p.Done():
				cancel(fmt.Errorf("node %d ended: %s", i+1, localcluster.DescribeExit(p.Err())))
			case <-waiting.Done():
			}
		}()
	}
	if err := c.WaitReady(waiting); err != nil {
		return errors.Join(context.Cause(waiting), err)
	}
	return nil
}

// client returns a Kafka client of the cluster.
func (c *cluster) client(options ...kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.Brokers()...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.DialTimeout(command.DialTimeout),
		kgo.AlwaysRetryEOF(), // a node that is killed during the handshake looks like one that refuses the connection
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, options...)...)
	if err != nil {
		return nil, fmt.Errorf("create a client: %w", err)
	}
	return cl, nil
}

// leader returns the node that leads partition 0 of a topic.
func (c *cluster) leader(ctx context.Context, topic string) (int, error) {
	cl, err := c.client()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	ticker := time.NewTicker(localcluster.ReadyEvery)
	defer ticker.Stop()
	for {
		metadata, err := kadm.NewClient(cl).Metadata(ctx, topic)
		if leader := int(metadata.Topics[topic].Partitions[0].Leader); err == nil && leader >= 1 && leader <= c.Nodes {
			return leader, nil
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("find the leader of %s: %w", topic, errors.Join(ctx.Err(), err))
		case <-ticker.C:
		}
	}
}
