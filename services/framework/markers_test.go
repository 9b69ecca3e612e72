package framework_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// commit writes a record in a transaction, so that its partition ends with a marker.
func (b *bank) commit(r *kgo.Record) {
	kafka, err := kgo.NewClient(kgo.SeedBrokers("n:9092"), kgo.Dialer(b.dial("test", new(atomic.Bool))), kgo.TransactionalID("import"))
	succeed(b.t, err)
	defer kafka.Close()
	succeed(b.t, kafka.BeginTransaction())
	succeed(b.t, kafka.ProduceSync(b.t.Context(), r).FirstErr())
	succeed(b.t, kafka.EndTransaction(b.t.Context(), kgo.TryCommit))
	time.Sleep(time.Second) // The coordinator responds before it writes the marker.
}

func TestWalletsStartOnATopicThatEndsWithAMarker(t *testing.T) {
	withBank(t, func(b *bank) {
		succeed(b.t, b.log.CreateTopics(b.t.Context(), client.Topic{Name: "wallets", Partitions: 1}))
		b.commit(&kgo.Record{Topic: "wallets", Key: []byte("imported"), Value: []byte("{}")})
		b.up(b.wallets())
		b.send("a", "move", 1)
		b.expect("1", "a")
	})
}

func TestWalletsViewWithMarkersEqualsItsRebuild(t *testing.T) {
	withBank(t, func(b *bank) {
		view := framework.NewReadModel[int]("view")
		framework.Project(view, "in", "move", nil, func(sum *int, e moved) { *sum += e.N })
		b.commit(b.event("a", "move", 1))
		i := b.up(view)
		rebuilt, err := framework.Rebuild(b.t.Context(), framework.RebuildRequest{
			Definition: view.Definition(), Source: b.log, State: state.Config{FS: vfs.NewMem(), Dir: "view"},
		})
		succeed(b.t, err)
		defer rebuilt.Close()
		succeed(b.t, i.Read(func(tx *state.Tx) error {
			live, err := tx.Digest()
			if live.String() != rebuilt.Digest.String() {
				b.t.Errorf("the live state has digest %v, its rebuild %v", live, rebuilt.Digest)
			}
			return err
		}))
	})
}
