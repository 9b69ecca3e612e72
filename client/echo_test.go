package client

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// TestEchoesAreMerged passes echoes and fetched records of one partition to a reader that starts at offset 0.
func TestEchoesAreMerged(t *testing.T) {
	type step struct {
		echo          bool
		offset        int64
		epoch         int32
		time          int64
		returned      []int64
		isLostHistory bool
	}
	for name, steps := range map[string][]step{
		"a fetch repeats an echo":    {{echo: true, returned: []int64{0}}, {}, {offset: 1, returned: []int64{1}}},
		"an echo repeats a fetch":    {{returned: []int64{0}}, {echo: true}, {echo: true, offset: 1, returned: []int64{1}}},
		"responses overtake":         {{echo: true, offset: 1}, {echo: true, returned: []int64{0, 1}}, {}, {offset: 1}},
		"a response is lost":         {{echo: true, offset: 1}, {returned: []int64{0, 1}}, {offset: 1}},
		"echoed records are removed": {{echo: true, returned: []int64{0}}, {offset: 2, returned: []int64{2}}, {echo: true, offset: 1}},
		"a new leader rewrites":      {{echo: true, time: 7, returned: []int64{0}}, {epoch: 1, time: 7}, {echo: true, offset: 1, epoch: 1, returned: []int64{1}}},
		"a restore replaces an echo": {{echo: true, returned: []int64{0}}, {echo: true, offset: 1, epoch: 1}, {epoch: 1, time: 7, isLostHistory: true}},
	} {
		t.Run(name, func(t *testing.T) {
			e := &echoes{positions: map[readPartition]*readPosition{{topic: "t"}: {}}}
			for i, s := range steps {
				var records []Record
				var err error
				if at := time.UnixMilli(s.time); s.echo {
					batch, _ := encodeBatch(nil, "k", []Event{{ID: "a", Type: "b", Source: "c"}}, at)
					e.add(&pendingAppend{topic: "t", batch: batch}, s.offset, s.epoch)
				} else {
					records, err = e.withoutRepeats([]Record{{Topic: "t", Offset: s.offset, LeaderEpoch: s.epoch, Time: at}})
				}
				var offsets []int64
				for _, r := range e.appendNext(records, 0) {
					offsets = append(offsets, r.Offset)
				}
				if !slices.Equal(offsets, s.returned) || errors.Is(err, ErrLostHistory) != s.isLostHistory {
					t.Fatalf("step %d returned %v and %v, want %+v", i, offsets, err, s)
				}
			}
		})
	}
}
