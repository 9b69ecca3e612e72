package index

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/internal/keyfilter"
)

// A streamFilter is a Bloom filter of the streams in Pebble, which saves the search for a new stream
// on every replica. The first lookup of a stream creates it, so nodes without streams allocate nothing.
type streamFilter struct {
	bytes  int64
	create sync.Once
	filter atomic.Pointer[keyfilter.Filter]
}

// mayBeStored reports whether Pebble can have rows of a stream. A flush adds a stream to the filter
// before it drops the memtable, so the caller has to check the memtables first.
func (ix *Index) mayBeStored(prefix []byte) bool {
	s := &ix.streamFilter
	s.create.Do(func() {
		filter := keyfilter.New(s.bytes)
		s.filter.Store(filter)
		filter.Load(ix.scanStreams)
	})
	return !s.filter.Load().Excludes(prefix)
}

// addToStreamFilter adds the streams of memtables that were just written to Pebble. If there is no
// filter yet, its load will find them there.
func (ix *Index) addToStreamFilter(tables []*memtable) {
	filter := ix.streamFilter.filter.Load()
	if filter == nil {
		return
	}
	for _, table := range tables {
		for i := range table.streams.streams {
			filter.Add(table.streams.prefix(&table.streams.streams[i]))
		}
	}
}

// scanStreams passes the prefix of each stream in Pebble to visit, until that returns false.
func (ix *Index) scanStreams(visit func(prefix []byte) bool) (err error) {
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: []byte{kindVersion}, UpperBound: []byte{kindVersion + 1}})
	if err != nil {
		return fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var prefix []byte
	for it.First(); it.Valid(); {
		row, err := parseVersionRow(it.Key(), it.Value())
		if err != nil {
			return err
		}
		if prefix = append(prefix[:0], row.prefix...); !visit(prefix) {
			return nil
		}
		if _, err := passStream(it, prefix); err != nil {
			return err
		}
	}
	return it.Error()
}

func (s *streamFilter) stop() {
	if filter := s.filter.Load(); filter != nil {
		filter.Stop()
	}
}
