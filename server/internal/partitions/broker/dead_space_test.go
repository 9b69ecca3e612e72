package broker

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// Two topics are written in turns, so every segment has records of both.
func TestDeletedTopicFreesSharedSegments(t *testing.T) {
	const recordBytes, untilFull = 30_000, 10_000
	for _, test := range []struct {
		name    string
		nodes   int
		turns   string // d for the deleted topic, k for the kept one
		records int
		full    []int32 // nodes whose disks have little room
	}{
		{"only recent segments", 1, "ddk", 160, nil},
		{"full disk", 1, "dkk", untilFull, []int32{1}},
		{"one full disk of three", 3, "dkdkk", untilFull, []int32{3}},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, test.nodes, limited)
				c.create("d", 1)
				c.create("k", 1)
				for _, id := range test.full {
					c.nodes[id].limitedDisk.Fill(12 << 20)
				}
				written, batch := map[string]int{}, testBatch{values: []string{strings.Repeat("x", recordBytes)}}
				for i := range test.records {
					topic := string(test.turns[i%len(test.turns)])
					n := c.leader(topic, 0)
					if err := n.produce(n.partition(topic, 0), batch).Err; errors.Is(err, apierr.ErrStorage) {
						break
					} else if err != nil {
						t.Fatal(err)
					}
					written[topic]++
					time.Sleep(100 * time.Millisecond)
				}
				c.remove("d")
				time.Sleep(3 * time.Minute)
				for id, n := range c.nodes {
					dead := -int64(written["k"] * recordBytes)
					for _, segment := range n.log.Segments() {
						dead += segment.Bytes
					}
					if deleted := int64(written["d"] * recordBytes); dead > deleted/2 {
						t.Errorf("node %d keeps %d of %d deleted bytes", id, dead, deleted)
					}
				}
				n := c.leader("k", 0)
				if got := n.read(n.partition("k", 0), 0); len(got) != written["k"] {
					t.Errorf("%d of %d records are there", len(got), written["k"])
				}
				c.resumes("k")
			})
		})
	}
}
