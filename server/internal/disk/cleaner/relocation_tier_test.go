package cleaner

import (
	"testing"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// createTiered returns a partition whose deleteBefore looks like an upload to the cleaner.
func (n *testNode) createTiered() testPartition {
	n.submit(&meta.ClaimTier{ID: "tier"})
	return n.create("tiered", "remote.storage.enable=true")
}

func TestRelocationBesideATier(t *testing.T) {
	withNode(t, "an upload starts a round on a full disk", func(t *testing.T, n *testNode) {
		tiered, p := n.createTiered(), n.create("t", "")
		tiered.writeBatches(4, 5000)
		segment := n.spread(p, 1, 1000)[0]
		n.disk.fill()
		if n.compactor.relocateSegments(); !tiered.isIn(segment) {
			t.Error("records moved just before their upload")
		}
		n.compactor.Start()
		tiered.deleteBefore(4)
		if time.Sleep(3 * minRest); p.isIn(segment) {
			t.Error("the local records keep the segment")
		}
	})
	withNode(t, "a full disk frees several nearly empty segments in a round", func(t *testing.T, n *testNode) {
		n.createTiered()
		p := n.create("t", "")
		segments := n.spread(p, 3, 1000)
		n.disk.fill()
		if n.compactor.relocateSegments(); p.isIn(segments[2]) {
			t.Error("the last segment stays")
		}
	})
	withNode(t, "records that are not uploaded move later", func(t *testing.T, n *testNode) {
		tiered := n.createTiered()
		segment := n.spread(tiered, 1, 20_000)[0]
		time.Sleep(settleTime)
		if n.compactor.relocateSegments(); tiered.isIn(segment) {
			t.Error("the records stay")
		}
	})
}
