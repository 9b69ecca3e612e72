package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

func awaitErasure(t *testing.T, s *Server, check func(erasure.Status) bool) {
	t.Helper()
	start := time.Now()
	for now := range time.Tick(100 * time.Millisecond) {
		status, err := s.broker.ErasureStatus(t.Context(), "events", []byte("a"))
		if err == nil && check(status) {
			return
		}
		if now.Sub(start) > time.Minute {
			t.Fatalf("erasure: %+v, %v", status, err)
		}
	}
}

// The log is older than the index and the snapshots: it has one of three erased events, with its
// data.
func TestRecoverErasedStream(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logDir = DefaultData + "/log"
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		fs, older, pipes := vfs.NewMem(), vfs.NewMem(), network.NewPipes()
		s := open(t, onDisk(fs, pipes))
		check(s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{
			{Name: "events", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: meta.KeyEventStore, Value: new("true")}}},
		}}))
		check(appendEvent(t, s, "a", broker.ExpectAny, "a0"))
		closeNode(t, s)
		check(vfs.Clone(fs, older, logDir, logDir))
		s = open(t, onDisk(fs, pipes))
		check(appendEvent(t, s, "a", broker.ExpectAny, "a1"))
		check(appendEvent(t, s, "a", broker.ExpectAny, "a2"))
		check(s.broker.Streams().Truncate(t.Context(), &eventstore.TruncateRequest{Topic: "events", Key: []byte("a"), Before: 3, Erase: true, Expected: broker.ExpectAny}))
		awaitErasure(t, s, func(s erasure.Status) bool { return s.Done })
		closeNode(t, s)
		check(nil, errors.Join(fs.RemoveAll(logDir), fs.MkdirAll(logDir+"/"+log.CutName, 0o700)))
		check(vfs.Clone(older, fs, logDir, logDir))
		check(Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true}))

		s = open(t, onDisk(fs, pipes))
		defer closeNode(t, s)
		check(appendEvent(t, s, "a", 0, "new"))
		awaitErasure(t, s, func(s erasure.Status) bool { return strings.Contains(s.Detail, "delete it") })
		check(nil, fs.RemoveAll(logDir+"/"+log.CutName))
		awaitErasure(t, s, func(s erasure.Status) bool { return s.Done && s.Before == 1 })
		slice, err := s.broker.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "events", Key: []byte("a"), From: 1, Limit: 10, MinVersion: -1})
		if err != nil || len(slice.Events) != 1 || string(slice.Events[0].Value) != "new" || s.broker.ErasureStats().Redactions != 1 {
			t.Errorf("%+v, %+v, %v", slice, s.broker.ErasureStats(), err)
		}
	})
}

// The older log has the first of two erased records without a key, and a new record gets the offset of the second.
func TestRecoverErasedRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logDir = DefaultData + "/log"
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		fs, older, pipes := vfs.NewMem(), vfs.NewMem(), network.NewPipes()
		s := open(t, onDisk(fs, pipes))
		check(s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{
			{Name: "events", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: meta.KeyEventStore, Value: new("true")}}},
		}}))
		partition := func() *broker.Partition {
			p, err := s.broker.PartitionOf(s.broker.View().TopicByName("events"), 0)
			check(nil, err)
			return p
		}
		produce := func(value string) {
			b := record.NewBuilder()
			b.Add(1, nil, []byte(value), nil)
			check(s.broker.Append(t.Context(), partition(), b))
		}
		produce("secret")
		closeNode(t, s)
		check(vfs.Clone(fs, older, logDir, logDir))
		s = open(t, onDisk(fs, pipes))
		produce("lost")
		check(partition().EraseRecord(t.Context(), 0))
		check(partition().EraseRecord(t.Context(), 1))
		check(nil, s.broker.AwaitErasures(t.Context()))
		closeNode(t, s)
		check(nil, errors.Join(fs.RemoveAll(logDir), fs.MkdirAll(logDir, 0o700)))
		check(vfs.Clone(older, fs, logDir, logDir))
		check(Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true}))

		s = open(t, onDisk(fs, pipes))
		defer closeNode(t, s)
		produce("new")
		check(nil, s.broker.AwaitErasures(t.Context()))
		var values []string
		check(nil, partition().Scan(t.Context(), 0, 2, func(e *subscription.Event) bool {
			values = append(values, string(e.Value))
			return true
		}))
		if status, err := partition().RecordErasure(t.Context(), 1); strings.Join(values, ",") != ",new" || status.Before != 0 || err != nil {
			t.Errorf("the records are %q, and the erasure of the new one is %+v, %v", values, status, err)
		}
	})
}
