package broker

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// TestVersionsAreDense has the state machine of a node that was stopped advance streams in one Apply after the other.
func TestVersionsAreDense(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		p := n.partition("es", 0)
		if r := n.produceKeyed(p, "stored=1@none"); r.Err != nil {
			t.Fatal(r.Err)
		}
		m := p.state.shard.machine
		if err := errors.Join(n.Broker.Close(), n.replication.Close()); err != nil {
			t.Fatal(err)
		}
		m.streamHeads.Clear()
		for _, apply := range [][]struct {
			key     string
			version int64
			refused bool
		}{
			{{"stored", 0, true}, {"new", 0, false}, {"new", 0, true}, {"new", 1, false}, {"new", 1, true}, {"stored", 2, true}, {"stored", 1, false}, {"stored", 1, true}},
			{{"new", 3, true}, {"stored", 3, true}, {"other", 1, true}, {"other", 0, false}, {"other", 1, false}},
		} {
			m.beginBatch()
			for _, a := range apply {
				// A rejected version stops the node, so it must not get into the batch here.
				m.streamHeads.Add(p.ID(), []byte(a.key), a.version)
				err := m.streamHeads.Check()
				if err == nil {
					m.batch.PutVersion(m.shard.id, index.StreamVersion{Partition: p.ID(), Key: []byte(a.key), Version: a.version})
				}
				if err != nil != a.refused {
					t.Errorf("stream %s, version %d: %v", a.key, a.version, err)
				}
			}
			m.commitBatch()
		}
		m.beginBatch()
		gap := streams.AppendVersion(streams.AppendVersionsHeader(nil, p.ID(), 9), []byte("new"), 3, 0, streams.EventID{})
		if err := errors.Join(m.applyVersions(gap), m.writeBatch()); err == nil {
			t.Error("a batch with a gap in its versions was written")
		}
		if head, _, err := n.index.StreamHead(p.ID(), []byte("new")); head != 1 || err != nil {
			t.Errorf("the stream is at version %d after the rejected batch: %v", head, err)
		}
		if err := errors.Join(n.index.Close(), n.log.Close()); err != nil {
			t.Error(err)
		}
		n.Broker = nil
	})
}
