package broker

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/cleaner"
	"github.com/stela-db/stela/server/layout"
)

// A lateShard lets the first rewrite time out, and commits it during the next read.
type lateShard struct {
	cleaner.Shard
	timedOut bool
	pending  *cleaner.Rewrite
}

func (s *lateShard) Rewrite(ctx context.Context, r *cleaner.Rewrite) error {
	if s.timedOut {
		return s.Shard.Rewrite(ctx, r)
	}
	s.timedOut, s.pending = true, new(*r)
	return ErrTimedOut
}

func (s *lateShard) ReadRun(run *index.Run) ([]byte, func(), error) {
	if late := s.pending; late != nil {
		s.pending = nil
		if err := s.Shard.Rewrite(context.Background(), late); err != nil {
			return nil, nil, err
		}
	}
	return s.Shard.ReadRun(run)
}

// TestLateRewrite: a rewrite that timed out joins clean and dirty runs in the middle of the next pass. The clean records stay.
func TestLateRewrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const interval = 15 * time.Second
		c := newTestCluster(t, 1, func(c *testConfig) { c.settings.CompactionInterval = time.Hour })
		c.create("t", 1, compactedTopic...)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		late, config := &lateShard{Shard: p.state.shard}, n.compactorConfig()
		config.Interval, config.Shards = interval, func() []cleaner.Shard { return []cleaner.Shard{late} }
		compactor := cleaner.NewCompactor(config)
		compactor.Start()
		for _, keys := range [][]string{{"a"}, {"b", "b"}, {"b"}} {
			for _, key := range keys {
				b := record.NewBuilder()
				b.Add(time.Now().UnixMilli(), []byte(key), []byte(key), nil)
				if r := n.produceBuilt(t, p, b); r.Err != nil {
					t.Error(r.Err)
				}
			}
			time.Sleep(interval + time.Second)
		}
		compactor.Close()
		if got, want := n.read(p, 0), []string{"0=a", "3=b"}; !slices.Equal(got, want) || !late.timedOut {
			t.Errorf("%q, want %q; timed out: %t", got, want, late.timedOut)
		}
	})
}

// Replicas stop when they have to apply a rewrite with batches outside its runs, so the leader must not propose one.
func TestRewriteOutsideItsRuns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, s := filledShard(t)
		builder := record.NewBuilder()
		builder.Add(1, []byte("key"), []byte("value"), nil)
		batch, err := builder.AppendBatch(nil, new(record.Codecs))
		if err != nil {
			t.Fatal(err)
		}
		run := index.Run{Partition: n.partition("t", 0).state.id, First: 5, Last: 9}
		for _, offset := range []record.Offset{4, 10} {
			record.Batch(batch).Stamp(offset, 0)
			s.mu.Lock()
			generation := s.generation
			s.mu.Unlock()
			err := s.Rewrite(t.Context(), &cleaner.Rewrite{First: run, Last: run, Count: 1, Batches: batch, Generation: generation})
			if !errors.Is(err, layout.ErrOutsideRuns) {
				t.Errorf("batch at offset %d: got %v, want %v", offset, err, layout.ErrOutsideRuns)
			}
		}
	})
}
