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

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

const (
	// NoRetryWait is how long a batch that nobody would send again waits for a cold event that it may repeat.
	NoRetryWait = 5 * time.Second
	// maxDigestReads is how many stored batches LoadDigests reads at a time.
	maxDigestReads = 32
	// The sequencer keeps the digests of half a million stored events, in pages of consecutive offsets.
	pageDigests    = 64
	maxDigestPages = 8 << 10
)

type digestPage struct {
	partition record.Partition
	number    record.Offset
}

// readDigest reads the digest of an event of which the index keeps only the id. It remembers
// those of the whole stored batch, which would otherwise be decoded once for each event that is sent again.
func (sq *Sequencer) readDigest(p record.Partition, batch *Batch, e *recentEvent) error {
	e.digest = cmp.Or(e.digest, batch.digests[e.offset])
	if e.source == 0 {
		e.digest = *sq.cachedDigest(p, e.offset)
	}
	if e.source != 0 {
		return nil
	}
	return sq.config.ReadBatch(p, e.offset, func(stored record.Batch) error {
		for r, err := range sq.config.Records(stored) {
			if err != nil {
				return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
			}
			offset, sums := stored.Offset(&r), digestOf(&r)
			if *sq.cachedDigest(p, offset) = sums; offset == e.offset {
				e.digest = sums
			}
		}
		if e.source == 0 {
			return fmt.Errorf("partition %d has no event at offset %d: %w", p, e.offset, apierr.ErrStorage)
		}
		return nil
	})
}

func (sq *Sequencer) cachedDigest(p record.Partition, offset record.Offset) *digest {
	key := digestPage{p, offset / pageDigests}
	page := sq.digests.Get(key)
	if page == nil {
		page = sq.digests.Add(key, [pageDigests]digest{})
	}
	return &page[offset%pageDigests]
}

// noteDigests keeps the digests of the stored events of the batch's streams, where no cache can evict them.
func (b *Batch) noteDigests(config *Config, stored record.Batch) error {
	if b.digests == nil {
		b.digests = map[record.Offset]digest{}
	}
	for r, err := range config.Records(stored) {
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if _, found := b.findGroup(r.Key); found {
			b.digests[stored.Offset(&r)] = digestOf(&r)
		}
	}
	return nil
}

// LoadDigests reads the digests that Check may need, so that the caller waits for them instead of the
// sequencer. It gives up after a timeout. Other errors may concern one slice only, and Check meets them too.
func (b *Batch) LoadDigests(config *Config, p record.Partition) {
	var mu sync.Mutex // guards b.digests
	reads, ctx := errgroup.WithContext(context.Background())
	reads.SetLimit(maxDigestReads)
	for offset := range b.sameIDs(config, p) {
		mu.Lock()
		known := b.digests[offset].source != 0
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
				if b.digests[offset].source != 0 {
					return nil
				}
				return b.noteDigests(config, stored)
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
// expected version.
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
					r := &b.records[at]
					return r.id == v.EventID || r.id.withSource(r.source) == v.EventID
				}
				if v.EventID != (EventID{}) && slices.ContainsFunc(group.records, hasID) && !yield(v.Offset) {
					return
				}
			}
		}
	}
}
