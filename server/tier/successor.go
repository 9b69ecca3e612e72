package tier

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// An erasure replaces a slice with a successor, and deletes the old object without grace. If the disks
// are then rolled back, a row names that object, and only the successor has its other events. So the
// leader adopts the successor, which it recognizes by its nonce. Like a deletion, that waits until there is
// no foreign mark, because the nodes may have been given the location of a copy by mistake.

const (
	// randomNonceBits is how much of a successor's nonce is drawn again. The bits above count the
	// rewrites, so that no slice is replaced with an older one, which would have erased bytes.
	randomNonceBits = 28
	maxRewrites     = 1 << 16
)

func successorNonce(old uint64) uint64 {
	return (old>>randomNonceBits+1)<<randomNonceBits | rand.Uint64N(1<<randomNonceBits)
}

// rewritesBetween returns 0 unless the second nonce is that of a successor of the first.
func rewritesBetween(old, nonce uint64) uint64 {
	if n := (nonce - old>>randomNonceBits<<randomNonceBits) >> randomNonceBits; n <= maxRewrites {
		return n
	}
	return 0
}

// newestSuccessor looks for a slice's successor in the listing of its partition.
func newestSuccessor(old *layout.Slice, entries []blob.Entry) (newest uint64, found bool) {
	newest = old.Nonce
	prefix := fmt.Sprintf("%020d-", old.First)
	for _, e := range entries {
		if rest, ok := strings.CutPrefix(e.Name, prefix); ok {
			nonce, err := strconv.ParseUint(strings.TrimSuffix(rest, eventsSuffix), 16, 64)
			if err == nil && rewritesBetween(old.Nonce, nonce) > rewritesBetween(old.Nonce, newest) {
				newest = nonce
			}
		}
	}
	return newest, newest != old.Nonce
}

// readSuccessor returns the row for a successor. Its directory ends where the blocks add up to the object.
func (t *Tier) readSuccessor(ctx context.Context, shard record.Shard, old *layout.Slice, nonce uint64) (*layout.Slice, error) {
	s := *old
	s.Nonce, s.Blocks, s.BatchBytes = nonce, 0, 0
	object, err := t.config.Store.Get(ctx, Key(shard, &s), nil)
	if err != nil {
		return nil, err
	}
	t.downloaded.Add(int64(len(object)))
	start, blockBytes := len(object), 0
	for ; start-blockEntryBytes >= blockBytes; s.Blocks++ {
		var e blockEntry
		start -= blockEntryBytes
		_, _ = binary.Decode(object[start:], binary.LittleEndian, &e) // The loop's condition leaves enough bytes.
		s.BatchBytes, blockBytes = s.BatchBytes+e.BatchBytes, blockBytes+int(e.BatchBytes)+int(e.CommandBytes)
	}
	s.Bytes, s.Checksum = uint32(len(object)), record.Castagnoli(0, object[start:])
	if s.Blocks > 0 && start == blockBytes && commandBytes(&s) == commandBytes(old) {
		if d, err := checkFrom(&s, object, 0); err == nil && d.lasts[s.Blocks-1] == s.Last && d.fitsOffsets(s.First, object) {
			return &s, nil
		}
	}
	return nil, fmt.Errorf("%s: %w", Key(shard, &s), ErrDamaged)
}

func commandBytes(s *layout.Slice) uint32 { return directoryExtent(s).start - s.BatchBytes }

// fitsOffsets takes the place of the directory's checksum, which only the lost row had.
func (d *directory) fitsOffsets(first record.Offset, object []byte) bool {
	for i, block := range d.batches {
		for rest := block.in(object, 0); len(rest) > 0; {
			batch, after, err := record.NextBatch(rest)
			if rest = after; err != nil || batch.BaseOffset() < first || batch.LastOffset() > d.lasts[i] {
				return false
			}
		}
		first = d.lasts[i] + 1
	}
	return true
}

// adoptSuccessors replaces the slices that a partition's listing lacks. A slice that is newer than the
// listing has no successor in it.
func (l *leader) adoptSuccessors(ctx context.Context, generation uint64, partition record.Partition, entries []blob.Entry) error {
	shard, listed := l.shard.ID(), map[string]bool{}
	for _, e := range entries {
		listed[partitionDir(shard, partition)+e.Name] = true
	}
	var missing []layout.Slice
	failure := layout.EachSlice(l.config.Index, shard, layout.SlicePrefix(partition), func(s *layout.Slice) error {
		if s.HasEvents && !listed[Key(shard, s)] {
			missing = append(missing, *s)
		}
		return nil
	})
	for i := range missing {
		if nonce, found := newestSuccessor(&missing[i], entries); found {
			failure = cmp.Or(failure, l.adopt(ctx, generation, &missing[i], nonce))
		}
	}
	return failure
}

func (l *leader) adopt(ctx context.Context, generation uint64, old *layout.Slice, nonce uint64) error {
	if err := l.owner.checkAlone(l.shard.ID(), generation); err != nil {
		return err
	}
	successor, err := l.readSuccessor(ctx, l.shard.ID(), old, nonce)
	if err != nil {
		return err
	}
	key := Key(l.shard.ID(), successor)
	if err := l.confirmShared(ctx, key, int64(successor.Bytes-1)); err != nil {
		return err
	}
	l.config.Logger.Warn("a copy or a lost state of this cluster has erased cold events; repeat its erasures here", "slice", key)
	return l.shard.CommitSlice(ctx, generation, successor)
}

// successorCommands follows a ReadCommands that has failed with lost, and returns that error again unless
// the slice has a successor. An erasure does not change the commands.
func (t *Tier) successorCommands(ctx context.Context, shard record.Shard, s *layout.Slice, lost error) (record.Footer, error) {
	if !s.HasEvents || !errors.Is(lost, blob.ErrNotFound) {
		return record.Footer{}, lost
	}
	ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
	defer cancel()
	entries, err := t.config.Store.List(ctx, partitionDir(shard, s.Partition))
	nonce, found := newestSuccessor(s, entries)
	if err != nil || !found {
		return record.Footer{}, cmp.Or(err, lost)
	}
	if s, err = t.readSuccessor(ctx, shard, s, nonce); err != nil {
		return record.Footer{}, err
	}
	return ReadCommands(ctx, t.config.Store, shard, s)
}
