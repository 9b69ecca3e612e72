package broker

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/tier"
)

// Each record is a week old when it arrives. It must stay for the topic's retention after its
// write, and no longer, whatever happens to it meanwhile.
func TestBackdatedRecordsStayAfterTheirWrite(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for name, test := range map[string]struct {
		configs   string
		meanwhile func(datedTopic)
	}{
		"untouched": {"", func(datedTopic) {}},
		"rebuilt":   {"", func(d datedTopic) { d.snapshot(); d.rebuild() }},
		"moved":     {"", datedTopic.moveFirstRun},
		"tiered": {"remote.storage.enable true local.retention.ms 0 segment.ms 1000", func(d datedTopic) {
			if start, err := d.leader("t", 0).partition("t", 0).LocalStart(); start != 3 {
				d.t.Fatalf("the local records start at %d: %v", start, err)
			}
			d.snapshot()
			d.rebuild()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				store := blob.Directory(t.TempDir())
				d := newDatedTopic(t, func(c *testConfig) { c.settings.Tier = tier.Settings{Store: store, MarkInterval: time.Second} },
					"retention.ms 120000 "+test.configs)
				d.awaitLevel()
				began := time.Now()
				at := func(seconds int) { time.Sleep(time.Until(began.Add(time.Duration(seconds) * time.Second))) }
				for i := range 3 {
					at(20 * i)
					d.write(-week, "k", "old")
				}
				at(70)
				test.meanwhile(d)
				for gone := range record.Offset(4) {
					at(115 + 20*int(gone))
					d.wantStart(gone)
				}
			})
		})
	}
}

// moveFirstRun copies the first run to the end of the log, as relocation does.
func (d datedTopic) moveFirstRun() {
	d.t.Helper()
	n := d.leader("t", 0)
	p := n.partition("t", 0)
	s := p.state.shard
	err := cleaner.EachRun(n.index, p.ID(), 0, 1, func(run *index.Run) (bool, error) {
		batches, release, err := s.ReadRun(run)
		if err != nil {
			return false, err
		}
		defer release()
		generation, _ := s.Generation()
		return false, s.Rewrite(d.t.Context(), &cleaner.Rewrite{Generation: generation, First: *run, Last: *run, Count: 1, Batches: batches})
	})
	if err != nil {
		d.t.Fatal(err)
	}
}
