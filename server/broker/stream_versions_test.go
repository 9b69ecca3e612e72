package broker

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/server/streams"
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
				if err := m.applyVersions(streams.AppendVersion(streams.AppendVersionsHeader(nil, p.ID(), 9), []byte(a.key), a.version, 0, streams.EventID{})); err != nil != a.refused {
					t.Errorf("stream %s, version %d: %v", a.key, a.version, err)
				}
			}
			m.commitBatch()
		}
		if err := errors.Join(n.index.Close(), n.log.Close()); err != nil {
			t.Error(err)
		}
		n.Broker = nil
	})
}
