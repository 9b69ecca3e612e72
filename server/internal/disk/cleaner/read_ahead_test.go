package cleaner

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A slowShard takes a second for each read, and counts the runs that are not released.
type slowShard struct {
	Shard
	failAt record.Offset
	held   atomic.Int64
}

func (s *slowShard) ReadRun(run *index.Run) ([]byte, func(), error) {
	if time.Sleep(time.Second); run.First == s.failAt {
		return nil, nil, record.ErrCorrupt
	}
	s.held.Add(1)
	return []byte{byte(run.First)}, func() { s.held.Add(-1) }, nil
}

func TestReadRuns(t *testing.T) {
	const runs, never = 3 * readAheadRuns, -1
	for _, test := range []struct {
		name           string
		stopAt, failAt record.Offset
		visited        record.Offset
		took           time.Duration
		err            error
	}{
		{"all", never, never, runs, 3 * time.Second, nil},
		{"the visitor stops", 0, never, 1, time.Second, nil},
		{"a read fails", never, readAheadRuns, readAheadRuns, 2 * time.Second, record.ErrCorrupt},
	} {
		withNode(t, test.name, func(t *testing.T, n *testNode) {
			p, s := n.create("t", ""), &slowShard{failAt: test.failAt}
			p.writeBatches(runs, 200)
			w, start, visited := &writer{Shard: s, Compactor: n.compactor}, time.Now(), record.Offset(0)
			isNeeded := func(run *index.Run) bool { return run.First != 1 }
			err := w.readRuns(p.id, 0, runs, isNeeded, func(run *index.Run, stored []byte) (bool, error) {
				if run.First != visited || isNeeded(run) != (stored != nil) || stored != nil && stored[0] != byte(visited) {
					t.Errorf("visit %d has run %d with %v", visited, run.First, stored)
				}
				visited++
				return run.First != test.stopAt, nil
			})
			if took := time.Since(start); !errors.Is(err, test.err) || visited != test.visited || took != test.took || s.held.Load() != 0 {
				t.Errorf("visited %d runs in %v and still holds %d: %v", visited, took, s.held.Load(), err)
			}
		})
	}
}
