package main

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

// await repeats a command until its output has a text.
func (s *shell) await(line, want string) {
	s.t.Helper()
	testcluster.Eventually(s.t, "stela "+line, func(context.Context) error {
		if output, _ := s.run("", line); !strings.Contains(strings.Join(strings.Fields(output), " "), want) {
			return errors.New(output)
		}
		return nil
	})
}

func TestDrainAndRemove(t *testing.T) {
	c := testcluster.Embedded(t, 3)
	s := shellAt(t, c)
	s.await("cluster drain 2", "Node 2 leads nothing")
	s.expect(0, "", "cluster status", "drained")
	s.expect(0, "", "cluster drain 3")
	s.expect(1, "", "cluster drain 1", "no other node could lead")
	s.expect(0, "", "cluster resume 2", "may lead again")
	s.expect(1, "", "cluster remove 7", "the nodes are [1 2 3]")
	s.expect(2, "", "cluster remove two", "not the number of a node")

	s.expect(0, "", "topic create strict --config min.insync.replicas=3")
	s.expect(1, "", "cluster remove 3", "topic strict has min.insync.replicas=3")
	s.expect(0, "", "topic alter strict --config min.insync.replicas=2")
	c.Kill(3)
	s.await("cluster health", "3")
	s.expect(1, "", "cluster remove 2", "no majority")
	s.expect(0, "", "cluster remove 3", "Node 3 is removed", "Two nodes remain")
	s.await("cluster config get default.replication.factor", "default.replication.factor 2")
	s.expect(1, "", "cluster resume 3", "cannot be undone")
	s.expect(0, "one\n", "produce strict")
}

func TestJoinNeedsACertificateOfTheCluster(t *testing.T) {
	t.Parallel()
	c := &growingCluster{testCluster: newTestCluster(t, 2), members: []int{1}}
	c.Size = 1
	ours, foreign := filepath.Join(c.Dir, "ours"), filepath.Join(c.Dir, "foreign")
	for _, dir := range []string{ours, foreign} {
		mustStela(t, "", "cert", "--certs", dir, "--node", "1=127.0.0.1", "--node", "2=127.0.0.1", "--user", "admin")
	}
	flags := func(node int, certs string) []string {
		return []string{"--disk-hang", "1m", "--raft", c.Raft(node), "--certs", certs, "--tls", "optional"}
	}
	c.Flags = flags(1, ours)
	c.StartAll()
	c.Flags = append(flags(2, foreign), "--join", c.Raft(1))
	c.Start(2)
	c.Eventually("the refusal", func(context.Context) error {
		if output := c.Output(2).String(); !strings.Contains(output, "cannot join the cluster yet") || !strings.Contains(output, "certificate") {
			return errors.New(strconv.Quote(output))
		}
		return nil
	})
	c.Kill(2)
	c.Flags = append(flags(2, ours), "--join", c.Raft(1))
	c.Start(2)
	c.AwaitReady()
}
