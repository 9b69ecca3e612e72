package main

import (
	"regexp"
	"strings"
	"testing"
)

// TestConsumeAfterKill runs commands that need a leader before a new one has replaced a killed one.
func TestConsumeAfterKill(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	brokers := strings.Join(c.Brokers(), ",")
	mustStela(t, "", "topic", "create", "t", "-p", "1", "-b", brokers)
	mustStela(t, "a\n", "produce", "t", "-b", brokers)
	mustStela(t, "", "consume", "t", "-g", "readers", "--exit", "-b", brokers)
	for _, step := range []struct{ line, want string }{
		{"consume t --from-beginning --exit", `^a\n$`},
		{"group seek readers --to start", `\bt +0 `},
		{"topic describe t -o json", `"nextOffset": ?1\b`},
		{"group describe readers -o json", `"totalLag": ?1\b`},
		{"group list", `readers`},
		{"group delete readers", `readers +deleted`},
	} {
		leader := c.leader(c.client(), "t", 0)
		c.Kill(leader)
		if out := mustStela(t, "", append(strings.Fields(step.line), "-b", brokers)...); !regexp.MustCompile(step.want).MatchString(out) {
			t.Errorf("stela %s printed %q, want %s", step.line, out, step.want)
		}
		c.Start(leader)
		c.AwaitReady()
	}
}
