package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/tier"
)

const (
	// maxRunsPerLookup is how many runs are looked up in the index at once.
	maxRunsPerLookup = 16
	// maxSmallRunsPerLookup replaces it for a reader that wants many small runs.
	maxSmallRunsPerLookup = 512
	// maxFetchSpanBytes is how far a fetch of several partitions reads on in the log for each of them, once it has found
	// minFetchBytesPerPartition bytes. All partitions lie in the same log, side by side. If the first were read until the answer
	// is full, the neighbouring data would have left the read cache before the others are read. It is half of what an answer
	// may hold (the fronts allow 16 MiB), so that all have their turn, and a client advances in all of them at the same pace.
	maxFetchSpanBytes         = 8 << 20
	minFetchBytesPerPartition = 16 << 10
)

// Fetch reads batches, waiting as the request says or until ctx ends. The result is never nil.
//
// What is applied is read at once: the newest runs are known without the index, and their bytes are slices of the log's
// frames in memory. When that is less than MinBytes, the request joins the waiters of its partitions, and the state machine
// wakes it once enough is applied. Meanwhile it holds no memory and nothing polls.
func (b *Broker) Fetch(ctx context.Context, request *FetchRequest) (result *FetchResult) {
	defer func() { request.Ahead.expect(request, result) }()
	if request.MaxWait <= 0 {
		result, _ = b.readAvailable(ctx, request, false, nil)
		return result
	}
	deadline := time.NewTimer(request.MaxWait)
	defer deadline.Stop()
	memoryOnly := !request.Pacer.wait(ctx, request.MaxWait)
	result = b.readEnough(ctx, request, memoryOnly, deadline.C)
	request.Pacer.charge(result.diskBytes, b.catchUpRate)
	result.delayColdError(ctx, request)
	return result
}

// readEnough reads when there is enough, or at the deadline.
func (b *Broker) readEnough(ctx context.Context, request *FetchRequest, memoryOnly bool, deadline <-chan time.Time) *FetchResult {
	for {
		result, enough := b.readAvailable(ctx, request, memoryOnly, nil)
		if enough || ctx.Err() != nil {
			return result
		}
		w := newDelayedFetch(len(request.Partitions), request.MinBytes-result.bytes())
		result.releaseBatches(request)
		if !w.register(request, result) {
			w.unregister(request)
			continue
		}
		select {
		case <-w.signal:
			w.unregister(request)
		case <-deadline:
			w.unregister(request)
			result, _ = b.readAvailable(ctx, request, memoryOnly, result) // something, but not enough, may have arrived
			return result
		case <-ctx.Done():
			w.unregister(request)
			return result
		}
	}
}

// register joins the waiters of all partitions and shards of a request. It returns false when something has
// changed since result was read.
func (d *delayedFetch) register(request *FetchRequest, result *FetchResult) bool {
	var last *shard
	for i := range request.Partitions {
		p := request.Partitions[i].Partition.state
		if p.shard != last {
			if last = p.shard; !d.watchLeadership(last) && !(request.Rack != "" && last.holdsLease()) {
				return false
			}
		}
		p.mu.Lock()
		same := p.loaded && p.highWatermark == result.Partitions[i].HighWatermark && !p.row.Dropped &&
			(!result.Partitions[i].Loading || p.wakes == result.Partitions[i].wakes) &&
			(!request.Committed || p.stableOffset() == result.Partitions[i].StableOffset)
		if same {
			d.watchPartition(p)
		}
		p.mu.Unlock()
		if !same {
			return false
		}
	}
	return true
}

// unregister undoes register, also when that stopped half-way.
func (d *delayedFetch) unregister(request *FetchRequest) {
	d.unwatchPartitions()
	var last *shard
	for i := range request.Partitions {
		if s := request.Partitions[i].Partition.state.shard; s != last {
			last = s
			d.unwatchAll(s)
		}
	}
}

func (r *FetchResult) bytes() int {
	n := 0
	for i := range r.Partitions {
		n += r.Partitions[i].Bytes()
	}
	return n
}

// readAvailable reads what is there. enough reports that the answer need not wait: there are MinBytes, or as much as
// fits, an error or a redirect. The slices of a result that was released are reused.
func (b *Broker) readAvailable(ctx context.Context, request *FetchRequest, memoryOnly bool, reuse *FetchResult) (result *FetchResult, enough bool) {
	result = reuse
	if result == nil {
		result = &FetchResult{Partitions: make([]FetchedPartition, len(request.Partitions))}
	}
	f := fetchPass{broker: b, result: result, memory: request.Memory, bytesLeft: request.MaxBytes, multiplePartitions: len(request.Partitions) > 1, committed: request.Committed}
	f.memoryOnly, f.awaitCold, f.noColdReadAhead, result.diskBytes = memoryOnly, request.AwaitCold, request.NoColdReadAhead, 0
	f.consumer = b.placeConsumer(request)
	urgent := false
	plan := f.plan(request)
	defer b.releasePlan(plan)
	behind := plan.partitions
	for i := range request.Partitions {
		requested, got := &request.Partitions[i], &result.Partitions[i]
		got.reset(nil)
		if f.planned = (plannedPartition{}); len(behind) > 0 && behind[0].at == i {
			f.planned, behind = behind[0], behind[1:]
		}
		f.readPartition(ctx, requested, got, f.isAhead(plan, &f.planned))
		// A follower waits for an offset that it lacks: the leader may just have sent the consumer here.
		urgent = urgent || (got.Err != nil || got.ReadReplica != 0) && !errors.Is(got.Err, ErrOffsetNotAvailable)
	}
	return result, urgent || f.full || f.bytes >= request.MinBytes
}

// A fetchPass is one pass over the partitions of a request.
type fetchPass struct {
	broker     *Broker
	result     *FetchResult
	memory     FetchMemory
	bytesLeft  int  // of MaxBytes
	memoryOnly bool // the consumer is over its limit, so runs on the disk are left to a later fetch
	full       bool // there is more than the limits allow
	committed  bool // as in the request
	awaitCold  bool // likewise

	noColdReadAhead bool // likewise

	leadership LeadershipChecks // nil until there is need
	consumer   consumerPlace

	multiplePartitions bool             // the request names several
	planned            plannedPartition // the current one
	tailStart          record.Position  // of the log; 0 until there is need
	hasGaps            bool             // The current partition may lack records between its offsets.
	bytes              int
	runs               []index.Run
}

// reserveMemory asks for the memory that a run takes: a small one holds a frame, too.
func (f *fetchPass) reserveMemory(run *index.Run) bool {
	return f.memory == nil || f.memory.Reserve(max(int(run.Bytes), frame.MinMemory))
}

// readPartition reads one partition. One that is ahead has to wait for the partition that is furthest behind.
func (f *fetchPass) readPartition(ctx context.Context, requested *FetchPartition, got *FetchedPartition, ahead bool) {
	p := requested.Partition.state
	term, generation, err := p.leadership()
	if err != nil && f.consumer.hasRack {
		f.readAsFollower(ctx, requested, got, ahead)
		return
	}
	if err == nil {
		err = checkLeaderEpoch(requested.LeaderEpoch, term)
	}
	if err != nil {
		got.Err = err
		return
	}
	f.readApplied(ctx, requested, got, ahead)
	if requested.Offset > got.HighWatermark && errors.Is(got.Err, apierr.ErrOffsetOutOfRange) {
		// The error makes a consumer reset its offset, so it has to be right: the consumer may have read from the next leader,
		// of which this node does not know yet, or from a follower that has applied a commit before this node.
		if f.leadership == nil {
			f.leadership = LeadershipChecks{}
		}
		if got.reset(f.leadership.verify(ctx, p.shard, generation)); got.Err == nil {
			f.readApplied(ctx, requested, got, ahead)
		}
	}
}

// readApplied reads what this node has applied of a partition, unless a follower is nearer to the consumer.
func (f *fetchPass) readApplied(ctx context.Context, requested *FetchPartition, got *FetchedPartition, ahead bool) {
	p := requested.Partition.state
	p.mu.Lock()
	if err := p.load(); err != nil {
		p.mu.Unlock()
		got.Err = err
		return
	}
	start, next, stable := p.row.LogStart, p.highWatermark, p.stableOffset()
	f.hasGaps, got.wakes = p.row.Rewritten, p.wakes
	hasLosses := p.row.HasGaps
	end, transactions := next, (*partitionTransactions)(nil)
	if f.committed {
		end, transactions = stable, p.transactions
	}
	f.runs = f.runs[:0]
	if requested.Offset >= start && requested.Offset < end {
		f.runs = recentFrom(p.recent, requested.Offset, f.runs)
	}
	p.mu.Unlock()
	if requested.Offset >= start && requested.Offset <= next {
		got.ReadReplica = f.consumer.chooseFollower(p.shard)
	}
	got.HighWatermark, got.LogStartOffset, got.StableOffset = next, start, stable
	switch {
	case requested.Offset < start || requested.Offset > next:
		got.Err = offsetRange(requested.Offset, start, next)
	case got.ReadReplica != 0:
	case requested.Offset < end && ahead:
		f.full = true
	case requested.Offset < end:
		got.Next, got.Err = f.read(ctx, p, requested, end, got)
		if transactions != nil && got.Err == nil {
			got.Aborted, got.Err = f.broker.abortedBetween(p, transactions, requested.Offset, got.Next)
			f.full = hasLosses && got.avoidLostMarkers() || f.full
		}
		if errors.Is(got.Err, errForgotten) { // the client asks again
			got.Batches, got.Records, got.Next, got.Err, f.full = nil, 0, 0, nil, true
		}
	}
}

// recentFrom appends the recent runs from the one that contains offset on; none when that one is not recent.
func recentFrom(recent []index.Run, offset record.Offset, dst []index.Run) []index.Run {
	for i := range recent {
		if recent[i].First <= offset && offset <= recent[i].Last {
			return append(dst, recent[i:]...)
		}
	}
	return dst
}

// read adds the batches before next up to the limits: at least one batch to an answer that has none yet. It returns the offset after them.
func (f *fetchPass) read(ctx context.Context, p *partitionState, requested *FetchPartition, next record.Offset, got *FetchedPartition) (offset record.Offset, err error) {
	room := min(requested.MaxBytes, f.bytesLeft)
	offset = requested.Offset
	first := record.Position(0) // of the runs
	if len(f.planned.runs) > 0 && f.planned.restores == p.shard.Restores() {
		f.runs = f.planned.runs
	}
	for at := 0; offset < next; at++ {
		if room <= 0 && f.bytes > 0 || f.planned.endsBefore(offset) {
			f.full = true
			return offset, nil
		}
		if at == len(f.runs) {
			if err := f.lookUp(p, offset, next, room); err != nil {
				return offset, err
			}
			at = 0
		}
		run := &f.runs[at]
		if first <= 0 {
			first = run.Position
		}
		if f.exceedsSpan(first, run.Position, got) || f.memoryOnly && f.isOnDisk(run.Position) {
			f.full = true
			return offset, nil
		}
		stored, held, err := f.readRun(ctx, p, at, offset, room)
		if run.IsCold() { // Only a part of it was read.
			f.runs = f.runs[:at+1]
		}
		if parts := p.shard.splitDamaged(run, offset, err); parts != nil || errors.Is(err, errMoved) {
			f.runs, at = parts, -1 // Without parts, the run is looked up again.
			continue
		}
		if err != nil {
			return offset, f.partitionError(p, requested, got, err)
		}
		if run.Last >= next { // the rest is not stable yet
			stored = batchesBefore(stored, next)
		}
		taken, whole, err := sliceBatches(stored, offset, room, f.bytes == 0)
		if err == nil && whole && len(taken) == 0 { // compaction left nothing from the offset on
			held.Release()
			offset = max(offset, run.Last+1)
			continue
		}
		f.full = f.full || !whole
		if err != nil || len(taken) == 0 {
			held.Release()
			return offset, f.partitionError(p, requested, got, err)
		}
		f.add(got, run, taken, held)
		room -= len(taken)
		if !whole {
			_, offset = measureBatches(taken)
			return offset, nil
		}
		offset = max(offset, run.Last+1)
	}
	return min(offset, next), nil
}

// lookUp replaces f.runs with those that fill room bytes from an offset on, which lies before the end.
func (f *fetchPass) lookUp(p *partitionState, offset, end record.Offset, room int) (err error) {
	f.planned.announced = 0
	limit := index.RunLimit{Least: 1, Most: maxSmallRunsPerLookup, Bytes: room}
	if f.runs, err = f.broker.config.Index.RunsUpTo(p.id, offset, limit, f.runs[:0]); err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if len(f.runs) == 0 {
		return fmt.Errorf("partition %d: the index has nothing at offset %d, the end is at %d: %w", p.id, offset, end, apierr.ErrStorage)
	}
	return nil
}

// readRun reads one of f.runs.
func (f *fetchPass) readRun(ctx context.Context, p *partitionState, at int, offset record.Offset, room int) ([]byte, *frame.Frame, error) {
	run := &f.runs[at]
	if run.IsCold() {
		return f.readCold(ctx, p, run, offset, room)
	}
	if !f.reserveMemory(run) {
		return nil, nil, errNoMemory
	}
	if f.planned.method == readRuns && at >= f.planned.announced && f.isOnDisk(run.Position) {
		f.planned.announced = at + p.shard.entries.Announce(f.runs[at:], room)
	}
	return p.shard.readForFetch(run, f.planned.method)
}

// add adds batches of a run to a partition's answer, and their frame to the result.
func (f *fetchPass) add(got *FetchedPartition, run *index.Run, batches []byte, held *frame.Frame) {
	if n := len(f.result.frames); n > 0 && f.result.frames[n-1] == held { // Many small runs share an extent.
		held.Release()
	} else {
		f.result.frames = append(f.result.frames, held)
	}
	if got.Batches == nil {
		got.Batches = make([][]byte, 0, len(f.runs))
	}
	got.Batches = append(got.Batches, batches)
	if len(batches) == int(run.Bytes) && !f.hasGaps && !run.IsCold() {
		got.Records += int64(run.Last-run.First) + 1 // Reading the headers would miss the processor's cache for each batch.
	} else {
		records, _ := measureBatches(batches)
		got.Records += records
	}
	f.bytes += len(batches)
	f.bytesLeft -= len(batches)
	if f.isOnDisk(run.Position) {
		f.result.diskBytes += len(batches)
	}
}

// isOnDisk reports whether a position has left the log's tail in memory.
func (f *fetchPass) isOnDisk(at record.Position) bool {
	if f.tailStart == 0 {
		f.tailStart = f.broker.config.Log.TailStart()
	}
	return at >= 0 && at < f.tailStart
}

// batchesBefore returns the batches of a run that lie before an offset, at which one begins.
func batchesBefore(stored []byte, offset record.Offset) []byte {
	for rest := stored; len(rest) > 0; {
		batch, after, err := record.NextBatch(rest)
		if err != nil || batch.BaseOffset() >= offset {
			return stored[:len(stored)-len(rest)]
		}
		rest = after
	}
	return stored
}

// measureBatches returns the number of records in some batches, and the offset after the last batch.
func measureBatches(batches []byte) (records int64, next record.Offset) {
	for len(batches) > 0 {
		batch, rest, err := record.NextBatch(batches)
		if err != nil {
			break
		}
		records, next, batches = records+int64(batch.RecordCount()), batch.LastOffset()+1, rest
	}
	return records, next
}

// exceedsSpan reports whether what lies at a position is left to the next fetch.
func (f *fetchPass) exceedsSpan(first, at record.Position, got *FetchedPartition) bool {
	return f.multiplePartitions && f.planned.method != readRuns && f.broker.config.Log.Distance(first, at) > maxFetchSpanBytes && got.Bytes() >= minFetchBytesPerPartition
}

// partitionError returns the error for a partition's answer: none when that holds batches already, since the next fetch will
// meet the error again; out of range when retention removed the batches meanwhile.
func (f *fetchPass) partitionError(p *partitionState, requested *FetchPartition, got *FetchedPartition, err error) error {
	got.Loading = errors.Is(err, tier.ErrLoading) && !f.awaitCold
	f.full = f.full || errors.Is(err, errNoMemory)
	if len(got.Batches) > 0 || err == nil || got.Loading || errors.Is(err, errNoMemory) {
		return nil
	}
	if start, next, boundsError := p.offsets(); boundsError != nil || requested.Offset < start {
		got.LogStartOffset = start
		return errors.Join(boundsError, offsetRange(requested.Offset, start, next))
	}
	return err
}

// sliceBatches returns the batches of a run from the one that contains offset on: as many as fit into room, but at least one
// if first is set. whole reports that the run's last batch is among them.
func sliceBatches(stored []byte, offset record.Offset, room int, first bool) (taken []byte, whole bool, err error) {
	for len(stored) > 0 {
		batch, rest, err := record.NextBatch(stored)
		if err != nil {
			return nil, false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if batch.LastOffset() >= offset {
			break
		}
		stored = rest
	}
	if len(stored) <= room {
		return stored, true, nil
	}
	end := 0
	for rest := stored; len(rest) > 0; {
		batch, after, err := record.NextBatch(rest)
		if err != nil {
			return nil, false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if end+len(batch) > room && !(first && end == 0) {
			break
		}
		end += len(batch)
		rest = after
	}
	return stored[:end:end], end == len(stored), nil
}
