package broker

import (
	"context"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// A repartitioner takes batches whose keys belong to other partitions than their producer chose, and appends their
// records to the right streams. librdkafka's default partitioner (crc32) differs from that of other clients (murmur2),
// and half a stream would be worse than an error. The batches of one partition are handled one after another, so that
// each key keeps its order; the streams of one batch are appended to in parallel.
//
// Only producers without idempotence are served so: a sequence belongs to one partition. Their batches whose keys are all
// in the right place only wait here for those before them, and are then stored as they are.
//
// What waits takes at most Settings.MaxInFlightBytes of memory, and one batch more. A partition may use as much of it as
// is still free: one that is busy leaves half to the others, two leave a third, and so on.
type repartitioner struct {
	broker  *Broker
	ctx     context.Context // ends when the broker is closed
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex // guards the fields below, and changes of partitionState.queuedForRepartition
	space  *sync.Cond // there is more room, or the broker is closed
	held   int64      // bytes of all that waits
	queues map[record.Partition]*repartitionQueue
}

// A repartitionQueue holds the waiting batches of one partition.
type repartitionQueue struct {
	batches []queuedBatch
	bytes   int64
}

type queuedBatch struct {
	ProduceBatch
	item sequencerItem // for one that is in the right place
}

func (b *queuedBatch) misplaced() bool {
	return b.item.streams != nil && b.item.streams.Misplaced != nil
}

func newRepartitioner(b *Broker) *repartitioner {
	p := &repartitioner{broker: b, queues: map[record.Partition]*repartitionQueue{}}
	p.space = sync.NewCond(&p.mu)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// close answers the waiting batches with an error and ends all goroutines.
func (rp *repartitioner) close() {
	rp.cancel()
	rp.mu.Lock()
	rp.space.Broadcast()
	rp.mu.Unlock()
	rp.running.Wait()
}

// accepts reports whether a batch has to be repartitioned, or must not overtake one that is. Producers with a sequence
// are never served here.
func (rp *repartitioner) accepts(it *sequencerItem) bool {
	return it.batch.ProducerID() < 0 && (it.streams != nil && it.streams.Misplaced != nil || it.state.queuedForRepartition.Load() > 0)
}

// enqueue takes over a batch and its sequencer item. It blocks while too much is queued.
func (rp *repartitioner) enqueue(batch *ProduceBatch, it *sequencerItem) {
	state := batch.Partition.state
	rp.mu.Lock()
	defer rp.mu.Unlock()
	for rp.ctx.Err() == nil && !rp.hasRoom(state.id) {
		rp.space.Wait()
	}
	if rp.ctx.Err() != nil {
		rp.respond(batch, apierr.ErrNotLeader)
		return
	}
	queue := rp.queues[state.id]
	if queue == nil {
		queue = &repartitionQueue{}
		rp.queues[state.id] = queue
		rp.running.Go(func() { rp.run(state, queue) }) // ends when none of the partition's batches waits
	}
	queue.batches = append(queue.batches, queuedBatch{*batch, *it})
	queue.bytes += it.bytes
	rp.held += it.bytes
	state.queuedForRepartition.Add(1)
}

// hasRoom reports whether a partition may have one more batch waiting.
func (rp *repartitioner) hasRoom(id record.Partition) bool {
	free := rp.broker.config.Limits.MaxInFlightBytes - rp.held
	if queue := rp.queues[id]; queue != nil {
		return queue.bytes < free
	}
	return free > 0
}

func (rp *repartitioner) run(state *partitionState, queue *repartitionQueue) {
	for {
		rp.mu.Lock()
		batch := queue.batches[0]
		rp.mu.Unlock()
		if batch.misplaced() {
			rp.respond(&batch.ProduceBatch, rp.repartition(&batch.ProduceBatch))
		} else {
			state.shard.enqueue([]sequencerItem{batch.item})
		}
		rp.mu.Lock()
		queue.batches[0] = queuedBatch{}
		queue.batches = queue.batches[1:]
		queue.bytes -= batch.item.bytes
		rp.held -= batch.item.bytes
		rp.space.Broadcast()
		left := state.queuedForRepartition.Add(-1)
		if left == 0 {
			delete(rp.queues, state.id)
		}
		rp.mu.Unlock()
		if left == 0 {
			return
		}
	}
}

// respond answers a batch. Its records have offsets in several partitions, so none is returned.
func (rp *repartitioner) respond(batch *ProduceBatch, err error) {
	batch.Frame.Release()
	batch.Receiver.Done(ProduceResult{Err: err, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1})
}

// repartition appends the batch's records to their streams, and those without a key to the partition that the producer chose.
// After an error some may be stored.
func (rp *repartitioner) repartition(batch *ProduceBatch) error {
	if _, _, err := batch.Partition.state.leadership(); err != nil {
		return err
	}
	return rp.broker.streams.Repartition(rp.ctx, batch.Partition.topic, replica{batch.Partition}, batch.Batch, batch.NoAcks)
}
