package replication

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/stela-db/stela/internal/testkit/testport"
)

// TestTCP runs a cluster over the operating system's network, in real time.
func TestTCP(t *testing.T) {
	t.Run("cluster", func(t *testing.T) {
		// The machine may be suspended for a second, mainly with the race detector. That must not cause
		// elections.
		c := newCluster(t, 3, func(config *Config) { config.HeartbeatTimeout = 5 * time.Second })
		c.tcp = true
		for node := range c.peers {
			c.peers[node] = testport.Address(t)
		}
		c.startAll()
		want := c.fill(1, "small", 50, nil)
		want = c.large(1, "large", 10, want)
		c.agree(1, want)
		old := c.leader(1)
		old.stop()
		want = c.fill(1, "without", 5, want)
		old.start()
		c.agree(1, want)
		c.sameLogs(1)
	})
	eventually(t, "all goroutines end", time.Minute, func() error { return goleak.Find() })
}
