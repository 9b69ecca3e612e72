package streams

import (
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// TestRejectedBatchesPinNoStreams: the outcome of a batch that is in no entry is never known, and must not keep its streams
// in memory until one is.
func TestRejectedBatchesPinNoStreams(t *testing.T) {
	db, err := index.Open(index.Config{FS: vfs.NewMem(), Dir: "index"})
	if err != nil {
		t.Fatal(err)
	}
	var completed atomic.Uint64
	q := NewSequencer(Config{Index: db, Completed: &completed, HasGaps: func(record.Partition) bool { return false }})
	for key, expected := range map[string]Expected{"a": 5, "b": ExpectExists, "c": ExpectNone} {
		builder := record.NewBuilder()
		builder.Add(0, []byte(key), []byte("x"), nil)
		sent, err := builder.AppendBatch(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		batch := NewBatch(sent, 0, 1)
		if rejected := batch.Add(0, &record.Record{Key: []byte(key)}); rejected != nil {
			t.Fatal(rejected.Err)
		}
		batch.groups[0].expected = expected
		_, _, err = q.Check(1, sent, batch, completed.Load()+1)
		accepted := err == nil
		pinned := q.isPinned(q.streams.Get(streamKey{1, key}))
		if accepted != (expected == ExpectNone) || pinned != accepted {
			t.Errorf("stream %s: %v, pinned %t", key, err, pinned)
		}
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

func TestProducersExpectedVersion(t *testing.T) {
	db, err := index.Open(index.Config{FS: vfs.NewMem(), Dir: "index"})
	if err != nil {
		t.Fatal(err)
	}
	q := NewSequencer(Config{Index: db, Completed: new(atomic.Uint64), HasGaps: func(record.Partition) bool { return false }})
	for i, step := range []struct {
		expected   string
		isAccepted bool
	}{
		{"exists", false}, {"0", false}, {"none", true}, // The stream has one event from here on.
		{"none", false}, {"1", false}, {"exists", true}, // It has two.
		{"0", false}, {"1", true}, {"any", true},
	} {
		r := record.Record{Key: []byte("a"), Headers: []record.Header{{Key: []byte(HeaderExpected), Value: []byte(step.expected)}}}
		builder := record.NewBuilder()
		builder.Add(0, r.Key, []byte("x"), r.Headers)
		sent, err := builder.AppendBatch(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		batch := NewBatch(sent, 0, 1)
		if rejected := batch.Add(0, &r); rejected != nil {
			t.Fatal(rejected.Err)
		}
		if _, _, err = q.Check(1, sent, batch, 1); (err == nil) != step.isAccepted {
			t.Fatalf("step %d expects %s: %v", i, step.expected, err)
		}
		if step.isAccepted {
			q.AppendVersions(nil, 1, batch, record.Offset(i), 1)
		}
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}
