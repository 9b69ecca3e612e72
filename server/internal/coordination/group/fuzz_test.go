package group

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

func seeds(f *testing.F) {
	s := &storedGroup{generation: 3, protocolType: "consumer", protocol: "range", leader: "a", sinceMs: 5, members: []storedMember{{
		id: "a", instanceID: "i", clientID: "c", clientHost: "h", sessionTimeout: time.Second, rebalanceTimeout: time.Minute,
		protocols: []Protocol{{Name: "range", Metadata: subscriptionOf("t")}}, assignment: []byte("x"),
	}}}
	topics := []CommitTopic{{Name: "t", Partitions: []CommitPartition{{Index: 1, Number: 7, Offset: 5, LeaderEpoch: 2, Metadata: "m"}}}}
	f.Add(appendGroupRecord(nil, "g", s))
	f.Add(appendOffsetsRecord(nil, "g", 1, -1, topics))
	f.Add(appendDeleteOffsetsRecord(nil, "g", []deletedTopic{{name: "t", partitions: []deletedPartition{{index: 1, number: 7, committedMs: 1}}}}))
	f.Add(appendDeleteRecord(nil, "g", false))
	f.Add(appendDeleteRecord(nil, "g", true))
	member := &consumerMember{
		id: "m", instanceID: "i", rack: "r", clientID: "c", clientHost: "h", epoch: 3, previousEpoch: 2, rebalanceTimeout: time.Minute,
		topics: []string{"t"}, expression: "t.*", assignor: "range", state: mustRevoke, target: []record.Partition{4, 7},
		assigned: []ownedPartition{{number: 4, epoch: 1}, {number: 7, epoch: 3}}, revoked: []ownedPartition{{number: 9, epoch: 2}},
		classic: &classicClient{sessionTimeout: time.Second, protocols: []Protocol{{Name: "range", Metadata: subscriptionOf("t")}}},
	}
	f.Add(appendConsumerRecord(nil, "g", &consumerGroup{epoch: 3, sinceMs: 5}, []string{"gone"}, []*consumerMember{member}))
	f.Add([]byte{})
}

// FuzzReplay: bytes from a disk are a record or an error, and what was accepted can be exported and imported.
func FuzzReplay(f *testing.F) {
	seeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		m := New(Config{})
		if err := m.Replay(appendOffsetsRecord(nil, "g", 1, -1, []CommitTopic{{Name: "t", Partitions: []CommitPartition{{Index: 1}}}}), nil); err != nil {
			t.Fatal(err)
		}
		rows := New(Config{})
		if err := m.Rows(rows.Load); err != nil {
			t.Fatal(err)
		}
		err := m.Replay(b, func(key, value []byte) {
			if value != nil {
				if err := rows.Load(key, value); err != nil {
					t.Fatalf("row %x: %v", key, err)
				}
			}
		})
		if err != nil {
			if !errors.Is(err, record.ErrCorrupt) {
				t.Fatalf("error %v does not say that the record is corrupt", err)
			}
			return
		}
		var out, again bytes.Buffer
		if err := m.Export(&out); err != nil {
			t.Fatal(err)
		}
		exported := bytes.Clone(out.Bytes())
		other := New(Config{})
		if err := other.Import(&out); err != nil {
			t.Fatalf("import: %v", err)
		}
		if err := other.Export(&again); err != nil || !bytes.Equal(exported, again.Bytes()) {
			t.Fatalf("exports differ: %x, %x, %v", exported, again.Bytes(), err)
		}
		other.Lead(time.Unix(0, 0))
		other.Tick(time.Unix(1<<30, 0))
	})
}

// FuzzImport: an export that was damaged is an error.
func FuzzImport(f *testing.F) {
	f.Add([]byte{0})
	f.Add([]byte{2, 1, 'm', 'g', 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		m := New(Config{})
		if m.Import(bytes.NewReader(b)) != nil && len(m.groups) > 0 {
			t.Fatal("a part of a damaged export was taken")
		}
	})
}

// FuzzSubscription: any bytes are accepted as the metadata of a member.
func FuzzSubscription(f *testing.F) {
	f.Add(subscriptionOf("a+b"))
	f.Fuzz(func(t *testing.T, b []byte) {
		topics, ok := parseSubscription(b)
		size := 0
		for _, topic := range topics {
			size += len(topic)
		}
		if ok && size > len(b) {
			t.Fatalf("%d bytes of topics in %d", size, len(b))
		}
	})
}

// FuzzConsumerProtocol: any bytes are accepted as what a client of the older protocol says that it has.
func FuzzConsumerProtocol(f *testing.F) {
	topics := &testTopics{names: map[string][]record.Partition{"a": {1, 2, 3}, "b": {7}}}
	f.Add(ownedMetadata(topics, []string{"a"}, []record.Partition{1, 3, 7}))
	f.Add(appendAssignment(nil, 3, topics, []record.Partition{2}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, p := range parseOwned(b, topics) {
			if _, _, ok := topics.Find(p); !ok {
				t.Fatalf("partition %d does not exist", p)
			}
		}
		partitions, ok := parseAssignment(b, topics)
		if again, valid := parseAssignment(appendAssignment(nil, 0, topics, partitions), topics); ok && (!valid || !slices.Equal(partitions, again)) {
			t.Fatalf("%v came back as %v", partitions, again)
		}
	})
}
