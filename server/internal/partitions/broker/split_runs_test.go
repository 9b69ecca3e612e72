package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

func TestStreamsOfOneLargeBatchShareItsSplitCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		var events []string
		for i := range 900 {
			events = append(events, fmt.Sprintf("k%d=%d", i%300, i))
		}
		if r := n.produceKeyed(n.partition("es", 0), events...); r.Err != nil {
			t.Fatal(r.Err)
		}
		for k := range 300 {
			if got := n.history(fmt.Sprint("k", k)); !slices.Equal(got, []string{fmt.Sprint("v-", k), fmt.Sprint("v-", k+300), fmt.Sprint("v-", k+600)}) {
				t.Fatalf("stream k%d: %v", k, got)
			}
		}
		if kept := len(n.splitRuns.byKey); kept != 1 {
			t.Errorf("%d split runs, want 1", kept)
		}
	})
}

func TestSplitRunsEvictTheLeastRecentlyUsed(t *testing.T) {
	var c splitRuns
	key := func(i int) splitKey { return splitKey{run: index.Run{Position: record.Position(i)}} }
	batches := make([]byte, maxSplitRunBytes)
	for i := range splitRunsBytes/maxSplitRunBytes + 1 {
		c.put(key(i), batches)
		c.get(key(0))
	}
	if c.get(key(0)) == nil || c.get(key(1)) != nil || c.get(key(2)) == nil || c.bytes != splitRunsBytes {
		t.Errorf("%d runs of %d bytes are left, or not the right ones", len(c.byKey), c.bytes)
	}
}
