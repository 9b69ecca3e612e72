package broker

import (
	"bytes"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// A small topic may take twice its bytes, and 1,500 reads for 22 MB. Half of its history was not gathered
// in time, and is from another term.
func TestReplayOfASmallTopic(t *testing.T) {
	for _, isEventStore := range []string{"false", "true"} {
		bubble.Test(t, func(t *testing.T) {
			const rounds = 1200
			h := newMixedHistory(t, 4, "eventstore.enable", isEventStore)
			h.compactor.Close() // until the restart
			h.write(rounds / 2)
			time.Sleep(time.Minute)
			h.restart()
			h.write(rounds / 2)
			want := h.fetchAll(h.partitionsOf("es"))
			time.Sleep(time.Minute)
			if stats := h.CompactionStats(); stats.GatheredRuns > rounds*smallPartitions {
				t.Errorf("more than the small topic was gathered: %+v", stats)
			}

			most := diskCost{2 * len(want), 1500 * len(want) / 22e6}
			fetch := func() {
				if !bytes.Equal(h.fetchAll(h.partitionsOf("es")), want) {
					t.Error("the batches have changed")
				}
			}
			h.wantCost("a fetch", most, fetch)
			h.wantCost("a scan", most, func() { h.scanAll(h.partitionsOf("es"), rounds) })
			h.cluster.rebuild()
			h.wantCost("a fetch after an index rebuild", most, fetch)
			if isEventStore == "true" {
				h.wantCost("the streams", most, func() { h.readStreams(rounds) })
				h.cluster.erase(h.keys[0], 1)
				h.cluster.awaitErasureStatus(h.keys[0], time.Minute, isDone)
				if purged := h.log.Stats().SegmentsPurged; purged != 2 {
					t.Errorf("erasing an event and its copy has rewritten %d segments", purged)
				}
			}
		})
	}
}

func TestReadUntilInATopicThatWasGatheredBeforeItsConversion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newMixedHistory(t, 4)
		h.write(10)
		until := time.Now()
		time.Sleep(time.Second)
		h.write(10)
		if time.Sleep(time.Minute); h.CompactionStats().GatheredRuns == 0 {
			t.Fatal("nothing was gathered")
		}
		h.cluster.convert()
		read, err := h.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "es", Key: []byte(h.keys[0]), Limit: 100, MinVersion: -1, Until: until})
		if err != nil || len(read.Events) != 10 {
			t.Errorf("%d events until the time of the tenth: %v", len(read.Events), err)
		}
	})
}
