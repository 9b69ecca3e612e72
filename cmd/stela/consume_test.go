package main

import (
	"strings"
	"testing"
)

// TestConsumeAfterKill runs commands that list offsets before a new leader has replaced a killed one.
func TestConsumeAfterKill(t *testing.T) {
	c := newTestCluster(t, 3)
	c.startAll()
	brokers := joinAddresses(c.brokers())
	mustStela(t, "", "topic", "create", "t", "-p", "1", "-b", brokers)
	mustStela(t, "a\n", "produce", "t", "-b", brokers)
	mustStela(t, "", "consume", "t", "-g", "readers", "--exit", "-b", brokers)
	for _, line := range []string{"consume t --from-beginning --exit", "group seek readers --to start", "topic describe t", "group describe readers"} {
		leader := c.leader(c.client(), "t", 0)
		c.kill(leader)
		if out := mustStela(t, "", append(strings.Fields(line), "-b", brokers)...); out == "" {
			t.Errorf("stela %s printed nothing", line)
		}
		c.start(leader)
		c.ready()
	}
}
