package broker

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// event returns an event as the HTTP front makes it.
func event(source, id string) eventstore.Event {
	return eventstore.Event{ID: id, Headers: []record.Header{{Key: []byte(streams.HeaderSource), Value: []byte(source)}}, Value: []byte(source + " " + id)}
}

// TestSourceIdentifiesEvent: two sources may use the same event ids.
func TestSourceIdentifiesEvent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		check := func(what string, expected Expected, want any, events ...eventstore.Event) {
			t.Helper()
			got, err := n.Streams().Append(context.Background(), &eventstore.AppendRequest{Topic: "es", Key: []byte("k"), Expected: expected, Events: events})
			switch want := want.(type) {
			case error:
				checkError(t, what, err, want)
			case eventstore.AppendResult:
				if err != nil || got != want {
					t.Errorf("%s: %+v, %v, want %+v", what, got, err, want)
				}
			}
		}
		check("first", ExpectNone, eventstore.AppendResult{}, event("/a", "1"))
		check("same id, other source", ExpectNone, apierr.ErrVersionConflict, event("/b", "1"))
		check("no source", ExpectNone, apierr.ErrVersionConflict, eventstore.Event{ID: "1", Value: []byte("x")})
		check("again", ExpectNone, eventstore.AppendResult{Duplicate: true}, event("/a", "1"))
		check("where any version will do", ExpectAny, eventstore.AppendResult{FirstVersion: 1, LastVersion: 1, FirstOffset: 1}, event("/b", "1"))
		n = c.transferLeadership(n) // the new leader reads the ids from the index, and the sources from the log
		check("again after a change of leader", ExpectNone, eventstore.AppendResult{Duplicate: true}, event("/a", "1"))
		check("other source after a change of leader", ExpectNone, apierr.ErrVersionConflict, event("/c", "1"))
		check("any again", ExpectAny, eventstore.AppendResult{FirstVersion: 1, LastVersion: 1, FirstOffset: 1, Duplicate: true}, event("/b", "1"))
		check("any, other source", ExpectAny, eventstore.AppendResult{FirstVersion: 2, LastVersion: 2, FirstOffset: 2}, event("/c", "1"))
		if got, want := n.history("k"), []string{"/a 1", "/b 1", "/c 1"}; !slices.Equal(got, want) {
			t.Errorf("history %v, want %v", got, want)
		}
	})
}

// TestStoredEventsAreLeftOut: a Kafka producer sends events again, together with new ones.
func TestStoredEventsAreLeftOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		send := func(want record.Offset, events ...string) {
			t.Helper()
			if r := n.produceKeyed(n.partition("es", 0), events...); r.Err != nil || r.BaseOffset != want {
				t.Errorf("%v: offset %d, %v, want %d", events, r.BaseOffset, r.Err, want)
			}
		}
		send(0, "a=1@none", "a=2")
		send(2, "a=1", "a=2", "a=3", "b=1")
		n = c.transferLeadership(n)
		send(4, "b=2", "a=3", "=")
		send(4, "b=2", "a=3", "=")               // the record without a key is not stored twice
		send(6, "b=2", "=", "=")                 // but these are new records
		send(8, "a=1@none", "a=2", "a=3", "a=4") // the stream's last events are among those that are sent
		send(9, "c=1", "c=1", "c=2")
		checkError(t, "another event came between", n.produceKeyed(n.partition("es", 0), "a=1@none", "a=5").Err, apierr.ErrVersionConflict)
		for key, want := range map[string][]string{"a": {"v-1", "v-2", "v-3", "v-4"}, "b": {"v-1", "v-2"}, "c": {"v-1", "v-2"}} {
			if got := n.history(key); !slices.Equal(got, want) {
				t.Errorf("stream %s: %v, want %v", key, got, want)
			}
		}
		want := []string{"0=v-1", "1=v-2", "2=v-3", "3=v-1", "4=v-2", "5=v-", "6=v-", "7=v-", "8=v-4", "9=v-1", "10=v-2"}
		if got := n.read(n.partition("es", 0), 0); !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}

// TestMixedBatchSentAgain: a batch of stored events, new ones and records without an id is stored once, whichever node
// leads when it is sent again.
func TestMixedBatchSentAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		stored := 0
		send := func(added int, batch []byte, events ...string) {
			t.Helper()
			if r := <-n.sendBytes(n.partition("es", 0), batch); r.Err != nil {
				t.Errorf("%v: %v", events, r.Err)
			}
			stored += added
			if got := n.read(n.partition("es", 0), 0); len(got) != stored {
				t.Errorf("%v: %d records are stored, want %d", events, len(got), stored)
				stored = len(got)
			}
		}
		send(2, n.keyed("a=1", "a=2"))
		for _, batch := range []struct {
			added  int
			events []string
		}{
			{2, []string{"a=2", "b=1", "="}},                       // the stored event comes first, and is right before the others
			{2, []string{"b=2", "a=1", "k="}},                      // the stored event is in between, and the record without an id belongs to a stream
			{3, []string{"=", "b=3", "k=", "a=1", "b=1"}},          // last
			{3, []string{"c=1", "c=1", "a=2", "=", "k="}},          // the batch itself repeats an event
			{4, []string{"a=1", "=", "a=2", "c=2", "k=", "d=1"}},   // several of each
			{3, []string{"a=1", "e=1", "e=2", "a=2", "b=1", "k="}}, // the newest event is not the last
			{2, []string{"a=1", "k=", "="}},                        // only the records without an id are new
			{3, []string{"k=", "b=1", "=", "l=", "a=2"}},
		} {
			made := n.keyed(batch.events...)
			send(batch.added, made, batch.events...)
			send(0, made, batch.events...)
			n = c.transferLeadership(n)
			send(0, made, batch.events...)
			send(0, made, batch.events...)
		}
		for range 2 { // the same records, made at another time
			send(2, n.keyed("a=2", "b=1", "=", "k="))
			time.Sleep(time.Second)
		}
	})
}

// TestProducerGoesOnAfterStoredEvents: an idempotent producer's sequence counts the events that were left out, on every
// replica.
func TestProducerGoesOnAfterStoredEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		n.produceKeyed(n.partition("es", 0), "k=1", "k=2")
		builder := record.NewBuilder()
		builder.ProducerID, builder.ProducerEpoch, builder.Codec = 7, 0, record.CodecZstd
		send := func(n *testNode, sequence int32, ids ...string) ProduceResult {
			builder.Reset()
			builder.BaseSequence = sequence
			for _, id := range ids {
				builder.Add(time.Now().UnixMilli(), []byte("k"), []byte("v-"+id), []record.Header{{Key: []byte(streams.HeaderEventID), Value: []byte(id)}})
			}
			made, err := builder.AppendBatch(nil, &record.Codecs{})
			if err != nil {
				t.Fatal(err)
			}
			f := n.pool.Get(len(made))
			copy(f.Bytes(), made)
			outcome := make(chan ProduceResult, 1)
			n.Produce([]ProduceBatch{{Partition: n.partition("es", 0), Batch: f.Bytes(), Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) { outcome <- r })}})
			return <-outcome
		}
		for range 2 {
			if r := send(n, 0, "1", "2", "3"); r.Err != nil || r.BaseOffset != 2 {
				t.Errorf("two of three are there: %+v", r)
			}
			n = c.transferLeadership(n)
		}
		if r := send(n, 3, "4"); r.Err != nil || r.BaseOffset != 3 {
			t.Errorf("the next: %+v", r)
		}
		if got, want := n.history("k"), []string{"v-1", "v-2", "v-3", "v-4"}; !slices.Equal(got, want) {
			t.Errorf("history %v, want %v", got, want)
		}
	})
}

// TestProducerGoesOnAfterStoredEventsInOneEntry: batches that are in one entry count in their order, also when the first
// of them was left out or shortened.
func TestProducerGoesOnAfterStoredEventsInOneEntry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		n.produceKeyed(n.partition("es", 0), "k=1", "k=2")
		sequence, events := int32(0), 2
		send := func(n *testNode, batches ...[]string) {
			t.Helper()
			outcomes := make(chan ProduceResult, len(batches))
			var together []ProduceBatch
			for _, ids := range batches {
				builder := record.NewBuilder()
				builder.ProducerID, builder.ProducerEpoch, builder.BaseSequence = 7, 0, sequence
				sequence += int32(len(ids))
				for _, id := range ids {
					builder.Add(time.Now().UnixMilli(), []byte("k"), []byte("v-"+id), []record.Header{{Key: []byte(streams.HeaderEventID), Value: []byte(id)}})
				}
				made, err := builder.AppendBatch(nil, nil)
				if err != nil {
					t.Fatal(err)
				}
				f := n.pool.Get(len(made))
				copy(f.Bytes(), made)
				together = append(together, ProduceBatch{
					Partition: n.partition("es", 0), Batch: f.Bytes(), Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) { outcomes <- r }),
				})
			}
			n.Produce(together)
			for range batches {
				if r := <-outcomes; r.Err != nil {
					t.Errorf("%v: %v", batches, r.Err)
				}
			}
		}
		for _, first := range [][]string{{"1", "2"}, {"2", "new"}} { // all are stored, or one is
			next := func() []string { events++; return []string{fmt.Sprint(events)} }
			send(n, first, next(), next(), next())
			n = c.transferLeadership(n)
			send(n, next())
		}
		if got := n.history("k"); len(got) != 11 {
			t.Errorf("history %v", got)
		}
	})
}

// TestStructuredEvents: in structured mode an event's id and source are in the record's value.
func TestStructuredEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		for _, test := range []struct {
			source, kind string
			want         record.Offset
		}{
			{"/a", "application/cloudevents+json", 0},
			{"/a", "application/cloudevents+json; charset=UTF-8", 0},
			{"/b", "application/CloudEvents+json;charset=utf-8", 1},
			{"/a", "application/json", 2}, // no CloudEvent: a repetition is not recognized
			{"/a", "application/cloudevents+json", 0},
		} {
			got := n.mustProduce(n.partition("es", 0), testBatch{
				key: []byte("k"), headers: []record.Header{{Key: []byte("content-type"), Value: []byte(test.kind)}},
				values: []string{fmt.Sprintf(`{"specversion":"1.0","type":"t","source":%q,"id":"1","data":{}}`, test.source)},
			})
			if got != test.want {
				t.Errorf("%s from %s: offset %d, want %d", test.kind, test.source, got, test.want)
			}
		}
	})
}

// TestReadUntil: the time at which an event was stored counts, not the time that its writer gave it.
func TestReadUntil(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		var cuts []time.Time
		for i, written := range []time.Duration{0, -10000 * time.Hour, time.Hour, 0} {
			e := event("/a", fmt.Sprint(i))
			e.Time = time.Now().Add(written)
			if _, err := n.Streams().Append(context.Background(), &eventstore.AppendRequest{Topic: "es", Key: []byte("k"), Expected: Expected(i - 1), Events: []eventstore.Event{e}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			cuts = append(cuts, time.Now())
			time.Sleep(time.Second)
		}
		for i, until := range cuts {
			slice, err := n.Streams().Read(context.Background(), &eventstore.ReadRequest{Topic: "es", Key: []byte("k"), Limit: 100, Until: until, MinVersion: -1})
			if err != nil || len(slice.Events) != i+1 {
				t.Errorf("until after event %d: %d events, %v", i, len(slice.Events), err)
			}
		}
	})
}

// TestEmptyKey: Kafka clients can write to the stream of the empty key, so it can be read.
func TestEmptyKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 4, "eventstore.enable", "true")
		n := c.leader("es", 0)
		n.mustProduce(n.partition("es", streams.PartitionFor(nil, 4)), testBatch{key: []byte{}, values: []string{"x"}})
		if got := n.history(""); !slices.Equal(got, []string{"x"}) {
			t.Errorf("%v", got)
		}
	})
}
