package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
)

const counterPartitions = 6

// counters are the instances of one entity of 'shop counter'.
type counters struct {
	*shop

	name string
	log  *client.Client
}

// withCounters calls use with a new entity that has no instances yet.
func (s *shop) withCounters(ctx context.Context, name string, use func(*counters) error) error {
	log, err := client.New(client.Config{Brokers: s.cluster.Brokers, HTTP: s.cluster.HTTP})
	if err != nil {
		return err
	}
	defer log.Close()
	c := &counters{s, name, log}
	defer c.stop()
	if err := log.CreateTopics(ctx, client.EventStoreTopic(name+"-inputs", counterPartitions)); err != nil {
		return err
	}
	return use(c)
}

func (c *counters) address(instance int) string {
	return net.JoinHostPort(host, strconv.Itoa(c.port+instance))
}

// grow starts instances with empty disks until there are so many.
func (c *counters) grow(instances int) error {
	for i := len(c.services.Nodes); i < instances; i++ {
		n := &Node{name: fmt.Sprint(c.name, "-", i), Data: filepath.Join(c.cluster.dir, c.name+"-"+rand.Text())}
		n.Command = process.Config{Path: c.program, Env: process.Environment(), Args: []string{
			"counter", c.name, "--", "--brokers", strings.Join(c.cluster.Brokers, ","), "--http", strings.Join(c.cluster.HTTP, ","),
			"--listen", c.address(i), "--data", n.Data,
		}}
		c.services.Nodes = append(c.services.Nodes, n)
		if err := n.Start(c.cluster.log); err != nil {
			return err
		}
	}
	return nil
}

func (c *counters) stop() {
	c.web.CloseIdleConnections()
	c.services.Stop()
	c.services.Nodes = nil
}

// settle waits until all instances are idle, and each holds only its share.
func (c *counters) settle(ctx context.Context) error {
	share := counterPartitions / len(c.services.Nodes)
	return c.await(ctx, func() (unsettled error) { // It names all instances, since only those that load show progress.
		for i := range c.services.Nodes {
			var status struct {
				State, Detail                              string
				LagEvents, OwnedPartitions, HeldPartitions int
			}
			if err := c.get(ctx, "http://"+c.address(i)+"/ops/status", &status); err != nil {
				return err
			}
			if status.State != "ready" || status.Detail != "" || status.LagEvents != 0 || status.OwnedPartitions != share || status.HeldPartitions > 2*share {
				unsettled = errors.Join(unsettled, fmt.Errorf("instance %d has not settled: %+v", i, status))
			}
		}
		return unsettled
	})
}

// send sends a command to an instance.
func (c *counters) send(ctx context.Context, instance int, stream string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.address(instance)+"/"+c.name+"/"+stream+"/add", strings.NewReader(`{"n":1}`))
	if err != nil {
		return err
	}
	request.Header.Set("Idempotency-Key", rand.Text())
	return c.do(request, &struct{}{})
}

// write produces the records with the numbers from first up to end.
func (c *counters) write(ctx context.Context, first, end int64, record func(n int64) *client.Record) error {
	producer, err := c.log.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer producer.Close()
	var records []*client.Record
	for n := first; n < end && err == nil; n++ {
		if records = append(records, record(n)); len(records) == 1000 || n == end-1 {
			records, err = nil, producer.Produce(ctx, records...)
		}
	}
	return err
}

// awaitEvents waits until the entity has exactly so many events, and all instances have folded theirs.
func (c *counters) awaitEvents(ctx context.Context, events int64) error {
	err := c.await(ctx, func() error {
		end, err := c.log.EndOffsets(ctx, c.name)
		if err != nil || end.Events() != events {
			return cmp.Or(err, fmt.Errorf("%s has %d events, not %d", c.name, end.Events(), events))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.settle(ctx)
}
