package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestStatusShowsVersionsAndHeldLevel(t *testing.T) {
	c := testcluster.Embedded(t, 3, func(config *server.Config) {
		config.Version = fmt.Sprint("0.5.", config.Node)
		config.HoldFeatureLevel = map[int32]uint32{2: 10, 3: 10}[config.Node]
	})
	s := shellAt(t, c)
	for _, line := range []string{"cluster health", "cluster status"} {
		c.Eventually(line, func(context.Context) error {
			out, _ := s.run("", line)
			for _, want := range []string{"10, held by --hold-feature-level on node 2, node 3", "0.5.1", "0.5.2", "0.5.3"} {
				if !strings.Contains(out, want) {
					return errors.New(out)
				}
			}
			return nil
		})
	}
	silent := fakeNode(t, "/other", func() string { return "" })
	s.expect(0, "", "cluster status --http "+silent, "feature level unknown")
}

// TestNodeWithoutMetadata restarts one of three killed nodes, which cannot apply its log without a leader.
func TestNodeWithoutMetadata(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.expect(0, "", "topic list")
	s.expect(0, "", "topic create orders")
	for number := 1; number <= 3; number++ {
		c.Kill(number)
	}
	c.Start(1)
	s.await("cluster health", "has no majority")
	s.expect(1, "", "topic list", "does not know the topics")
	s.expect(1, "", "cluster status", "healthy false", "does not know the topics")
}
