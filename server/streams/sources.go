package streams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
)

const (
	// NoRetryWait is how long a batch that nobody would send again waits for a cold event that it may repeat.
	NoRetryWait = 5 * time.Second
	// maxSourceReads is how many stored batches LoadSources reads at a time.
	maxSourceReads = 32
	// The sequencer keeps the sources of half a million stored events, in pages of consecutive offsets.
	pageSources    = 64
	maxSourcePages = 8 << 10
)

type sourcePage struct {
	partition record.Partition
	number    record.Offset
}

// readSource reads the source of an event of which the index keeps only the id. It remembers
// those of the whole stored batch, which would otherwise be decoded once for each event that is sent again.
func (sq *Sequencer) readSource(p record.Partition, batch *Batch, e *recentEvent) error {
	e.source = cmp.Or(e.source, batch.sources[e.offset])
	if e.source == 0 {
		e.source = *sq.cachedSource(p, e.offset)
	}
	if e.source != 0 {
		return nil
	}
	return sq.config.ReadBatch(p, e.offset, func(stored record.Batch) error {
		for r, err := range sq.config.Records(stored) {
			if err != nil {
				return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
			}
			_, source := EventIdentity(&r)
			offset, hash := stored.Offset(&r), hashSource(source)
			if *sq.cachedSource(p, offset) = hash; offset == e.offset {
				e.source = hash
			}
		}
		if e.source == 0 {
			return fmt.Errorf("partition %d has no event at offset %d: %w", p, e.offset, apierr.ErrStorage)
		}
		return nil
	})
}

func (sq *Sequencer) cachedSource(p record.Partition, offset record.Offset) *sourceHash {
	key := sourcePage{p, offset / pageSources}
	page := sq.sources.Get(key)
	if page == nil {
		page = sq.sources.Add(key, [pageSources]sourceHash{})
	}
	return &page[offset%pageSources]
}

// noteSources keeps the sources of the stored events of the batch's streams, where no cache can evict them.
func (b *Batch) noteSources(config *Config, stored record.Batch) error {
	if b.sources == nil {
		b.sources = map[record.Offset]sourceHash{}
	}
	for r, err := range config.Records(stored) {
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if _, found := b.findGroup(r.Key); found {
			_, source := EventIdentity(&r)
			b.sources[stored.Offset(&r)] = hashSource(source)
		}
	}
	return nil
}

// LoadSources reads the sources that Check may need, so that the caller waits for them instead of the
// sequencer. It gives up after a timeout. Other errors may concern one slice only, and Check meets them too.
func (b *Batch) LoadSources(config *Config, p record.Partition) {
	var mu sync.Mutex // guards b.sources
	reads, ctx := errgroup.WithContext(context.Background())
	reads.SetLimit(maxSourceReads)
	for offset := range b.sameIDs(config, p) {
		mu.Lock()
		known := b.sources[offset] != 0
		mu.Unlock()
		if known {
			continue
		}
		reads.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			err := config.ReadBatch(p, offset, func(stored record.Batch) error {
				mu.Lock()
				defer mu.Unlock()
				if b.sources[offset] != 0 {
					return nil
				}
				return b.noteSources(config, stored)
			})
			if errors.Is(err, apierr.ErrLoading) {
				return err
			}
			return nil
		})
	}
	_ = reads.Wait()
}

// sameIDs yields the offsets of the recent events that have the stream and id of a record without an
// expected version, if Check will read them.
func (b *Batch) sameIDs(config *Config, p record.Partition) iter.Seq[record.Offset] {
	return func(yield func(record.Offset) bool) {
		for _, group := range b.groups {
			if b.identified == 0 || group.expected >= ExpectNone {
				continue
			}
			// The sequencer keeps up to two windows. It also reports any error.
			versions, _ := config.Index.Versions(p, group.key, -1, 2*DuplicateWindow, true)
			for _, v := range versions {
				hasID := func(at int32) bool {
					r := &b.records[at] // Records without an id are recognized by the batch that they came in.
					return r.id == v.EventID || b.identified < b.count && r.id.withSource(r.source) == v.EventID
				}
				if v.EventID != (EventID{}) && slices.ContainsFunc(group.records, hasID) && !yield(v.Offset) {
					return
				}
			}
		}
	}
}
