package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// maxChunksAhead is how far the read-ahead grows.
const maxChunksAhead = 12

// ErrLoading is the result of a read that must not wait. Config.Wake follows it.
var ErrLoading = apierr.ErrLoading

// A Request reads from a cold run.
type Request struct {
	Shard record.Shard
	Run   *index.Run
	// From is the first offset to read. The caller expects to go on until To, perhaps in later runs.
	From, To record.Offset
	MaxBytes int  // of the blocks after the first one
	MustFit  bool // The caller leaves a first block that exceeds MaxBytes to a later read.
	NoWait   bool // makes a read return ErrLoading instead of waiting
}

// Blocks are consecutive blocks of a slice. The caller releases the frame.
type Blocks struct {
	Batches []byte // with the leader epochs that consumers get
	Last    record.Offset
	Frame   *frame.Frame
}

// slice returns the row of a cold run.
func (t *Tier) slice(shard record.Shard, run *index.Run) (layout.Slice, error) {
	return layout.SliceOf(t.config.Index, shard, run)
}

func (t *Tier) isCurrent(source *coldRun) bool {
	run := source.slice.Run()
	now, err := t.slice(source.shard, &run)
	return err == nil && now.Nonce == source.slice.Nonce
}

// A reading is one call of a reader. Its errors wrap apierr.ErrStorage, which all clients retry.
type reading struct {
	*Tier
	*directory

	caller context.Context
	source coldRun
	noWait bool
}

func (t *Tier) open(ctx context.Context, shard record.Shard, run *index.Run, noWait bool) (*reading, error) {
	s, err := t.slice(shard, run)
	if t.config.Store == nil {
		err = errNoLocation
	}
	if err != nil {
		return nil, unreadable(err)
	}
	r := &reading{Tier: t, caller: ctx, source: coldRun{shard, s}, noWait: noWait}
	return r, r.use([]extent{directoryExtent(&s)}, needUrgent, func(p *piece) { r.directory = p.directory })
}

// A DownloadError is the store's failure as readers get it. Its text leaves out the cause, which names
// the location and often the account.
type DownloadError struct{ Cause error }

func (*DownloadError) Error() string {
	return "cannot read from the tier; the nodes' logs have the cause"
}

func (*DownloadError) Unwrap() error { return apierr.ErrStorage }

func unreadable(err error) error {
	return fmt.Errorf("read from the tier: %s: %w", err.Error(), apierr.ErrStorage)
}

// use calls a function with a loaded piece, while it holds the cache's lock. It waits for as long as the
// piece is in line and the downloads advance.
func (r *reading) use(extents []extent, why need, use func(*piece)) error {
	for since, arrived := time.Now(), r.cache.link.arrived.Load(); ; {
		done, err := r.try(extents, why, use)
		if !errors.Is(err, ErrLoading) || r.noWait || time.Since(since) > requestTimeout {
			return err
		}
		poll := roomPoll
		if done != nil {
			poll = reservedFor // Asking again keeps the piece's place in line.
			if now := r.cache.link.arrived.Load(); now != arrived {
				since, arrived = time.Now(), now
			}
		}
		select {
		case <-done:
		case <-time.After(poll):
		case <-r.caller.Done():
			return err
		case <-r.ctx.Done():
			return err
		}
	}
}

func (r *reading) try(extents []extent, why need, use func(*piece)) (done <-chan struct{}, err error) {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	switch p := r.cache.get(&r.source, extents, why); {
	case p == nil:
		r.cache.wakeSoon(r.source.slice.Partition)
		return nil, ErrLoading
	case p.loadedAt.IsZero():
		return p.done, ErrLoading
	case p.err != nil:
		return nil, &DownloadError{p.err}
	default:
		use(p)
		return nil, nil
	}
}

// Read returns the block that has the request's first offset, and perhaps the following ones.
func (t *Tier) Read(ctx context.Context, request Request) (blocks Blocks, err error) {
	if request.To-1 > request.From { // While the directories load, a reader of many partitions makes them all known.
		t.cache.mu.Lock()
		t.cache.noteScan(request.Run.Partition)
		t.cache.mu.Unlock()
	}
	r, err := t.open(ctx, request.Shard, request.Run, request.NoWait)
	if err != nil {
		return blocks, err
	}
	block := r.find(request.From)
	first, end, why, goesOn := block, block+1, needUrgent, request.To-1 > r.lasts[block]
	t.cache.mu.Lock()
	switch {
	case t.cache.isDamaged(&r.source): // After an error in a chunk, the blocks before the damage can still be read.
		goesOn = false
	case goesOn:
		why = needBulk
		first, end = t.cache.chunk(&r.source, r.directory, block, request.To < math.MaxInt64)
	default:
		first, end, _ = t.cache.cachedChunk(&r.source, r.directory, block)
	}
	t.cache.mu.Unlock()
	last, start, ahead := block, r.batches[block].start, 0
	for last+1 < end && int(r.batches[last+1].end()-start) <= request.MaxBytes {
		last++
	}
	err = r.use(r.batches[first:end], why, func(p *piece) {
		p.frame.Retain()
		blocks = Blocks{extent{start: start, bytes: r.batches[last].end() - start}.in(p.frame.Bytes(), p.key.start), r.lasts[last], p.frame}
		isTaken := !request.MustFit || len(blocks.Batches) <= request.MaxBytes
		if !p.consumed && last == end-1 && isTaken {
			p.consumed = true
			if s := t.cache.scans[r.source.slice.Partition]; s != nil && time.Since(p.loadedAt) < keepsUpWithin {
				s.addToPace(p.size())
			}
		}
		if goesOn {
			ahead, p.ahead = p.ahead, 0
		}
		if time.Since(p.loadedAt) > reservedFor { // More chunks would be evicted before this slow reader needs them.
			ahead = min(ahead, 1)
		}
	})
	if ahead > 0 {
		r.readAhead(end, ahead, request.To)
	}
	return blocks, err
}

func (c *cache) isDamaged(source *coldRun) bool {
	return len(c.damaged) > 0 && c.damaged[source.key()] != nil
}

// readAhead starts to download chunks from a block on. Each doubles the distance when it is used.
func (r *reading) readAhead(block, chunks int, to record.Offset) {
	sources := []coldRun{r.source}
	runs, _ := r.config.Index.Runs(r.source.slice.Partition, r.source.slice.Last+1, chunks, nil) // The reader will meet any error.
	for i := 0; i < len(runs) && runs[i].IsCold() && runs[i].First < to; i++ {
		if s, err := r.slice(r.source.shard, &runs[i]); err == nil {
			sources = append(sources, coldRun{r.source.shard, s})
		}
	}
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	left := chunks
	for i := range sources {
		// One directory more than necessary saves a round trip later.
		found := r.cache.get(&sources[i], []extent{directoryExtent(&sources[i].slice)}, needAhead)
		if found == nil || left <= 0 {
			return
		}
		d := found.directory
		if d == nil {
			left -= 1 + int(sources[i].slice.BatchBytes)/r.cache.chunkBytes(r.source.slice.Partition)
		}
		for ; d != nil && left > 0 && block < len(d.lasts) && (block == 0 || d.lasts[block-1]+1 < to); left-- {
			first, end := r.cache.chunk(&sources[i], d, block, false)
			p := r.cache.get(&sources[i], d.batches[first:end], needAhead)
			if p == nil {
				return
			}
			p.ahead, block = min(2*chunks, maxChunksAhead), end
		}
		block = 0
	}
}

// OffsetAtTime returns the first offset of the block of a cold run that reaches a time.
func (t *Tier) OffsetAtTime(ctx context.Context, shard record.Shard, run *index.Run, timestamp int64) (record.Offset, error) {
	r, err := t.open(ctx, shard, run, false)
	if err != nil {
		return 0, err
	}
	if block, _ := slices.BinarySearch(r.maxTimestamps, timestamp); block > 0 {
		return r.lasts[block-1] + 1, nil
	}
	return run.First, nil
}

// AppendTimes returns when the events of the block with an offset were appended, and its last offset.
func (t *Tier) AppendTimes(ctx context.Context, shard record.Shard, run *index.Run, offset record.Offset) ([]layout.AppendTime, record.Offset, error) {
	r, err := t.open(ctx, shard, run, false)
	if err != nil {
		return nil, 0, err
	}
	var commands []byte
	block := r.find(offset)
	if err := r.use(r.commands[block:block+1], needUrgent, func(p *piece) { commands, p.consumed = bytes.Clone(p.frame.Bytes()), true }); err != nil {
		return nil, 0, err
	}
	footer, err := asFooter(commands)
	if err != nil {
		return nil, 0, unreadable(err)
	}
	times, err := layout.AppendTimes(run, footer)
	return times, r.lasts[block], err
}

// AwaitCommands is ReadCommands for the rebuild of an index, which cannot go on without them. It retries
// until the context ends.
func (t *Tier) AwaitCommands(ctx context.Context, shard record.Shard, s *layout.Slice) (record.Footer, error) {
	// A snapshot may still name the slices of a deleted topic after their location was replaced or removed.
	isObsolete := func() bool { return t.config.View().IsDeleted(s.Partition) }
	if t.config.Store == nil {
		if isObsolete() {
			return asFooter(nil)
		}
		return record.Footer{}, ErrNeeded
	}
	for {
		attempt, cancel := blob.WithStallTimeout(t.ctx, requestTimeout)
		footer, err := ReadCommands(attempt, t.config.Store, shard, s)
		cancel()
		if err != nil {
			footer, err = t.successorCommands(t.ctx, shard, s, err)
		}
		if IsLost(err) && isObsolete() {
			footer, err = asFooter(nil)
		}
		t.report(fmt.Sprintf("the rebuild of shard %d", shard), err)
		if err == nil {
			return footer, nil
		}
		if ctx.Err() != nil || sleep.For(t.ctx, roundInterval) != nil {
			if !IsLost(err) { // The error of a shared disk must not pass for damage to the node's own.
				err = errors.New(err.Error())
			}
			return footer, fmt.Errorf("the versions of cold events are in the tier, which must be readable: %w", err)
		}
	}
}
