package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/server/meta"
)

// TestRelocationRate: a moved byte is read once and written once, which counts twice, all at a quarter of the cleaner's rate.
func TestRelocationRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, compacts)
		c.createBusyAndQuiet()
		n := c.leader("plain", 0)
		result, err := n.IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{
			{Resource: meta.Resource{Type: meta.ResourceBroker}, Changes: []meta.ConfigChange{{Name: meta.KeyCleanerRate, Value: new("120000")}}},
		}})
		if err != nil || result.Resources[0].Err != nil {
			t.Fatal(err, result)
		}
		for range 40 {
			n.mustProduce(n.partition("plain", 0), testBatch{values: []string{strings.Repeat("v", 10_000)}})
			n.fill(n.partition("short", 0), 64<<10)
		}
		awaitMoved := func(bytes int64) time.Time {
			c.within(5*time.Minute, "moved records", func() error { return errorUnless(n.CompactionStats().WrittenBytes >= bytes) })
			return time.Now()
		}
		start := awaitMoved(10_000)
		if took := awaitMoved(210_000).Sub(start); took < 20*time.Second || took > 22*time.Second {
			t.Errorf("200 kB were moved in %v, want 10 kB a second", took)
		}
	})
}
