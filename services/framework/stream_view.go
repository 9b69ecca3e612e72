package framework

import (
	"context"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/placement"
)

// A streamView has the state of one stream for a decision or a read. The state may be behind the log, but it has no gaps.
type streamView interface {
	state() *Core
	// catchUp waits for every event that the stream has now.
	catchUp(ctx context.Context) error
	// awaitVersion waits for a version that another writer has appended, and returns errConflict.
	awaitVersion(ctx context.Context, version int64) error
	// awaitAppend waits until this instance's later reads see an append. The state has the events of a duplicate.
	awaitAppend(ctx context.Context, appended client.AppendResult) error
	// awaitOffsets waits for the stream's events below the offsets of a consistency token.
	awaitOffsets(ctx context.Context, target client.Offsets) error
	close()
}

// open returns a view of a stream, which the caller closes. A read has no expected version that would reveal a stale replay.
func (w *streamWriter) open(ctx context.Context, stream string, forRead bool) (streamView, error) {
	held := heldStream{folder: w.folder, stream: stream, from: w.holder.Load()}
	if held.from != nil {
		if held.partition = client.PartitionOf(stream, held.from.Partitions()); !held.from.Acquire(held.partition) {
			if !forRead { // Streams that wait for the tier must not take all slots.
				w.queues.Yield()
				defer w.queues.Resume()
			}
			return w.replays.open(ctx, stream, forRead)
		}
	}
	return &held, nil
}

// A heldStream is a view of a stream in the instance's database.
type heldStream struct {
	*folder
	stream    string
	from      *placement.Holder // nil unless the entity is divided
	partition int32
}

func (h *heldStream) state() *Core { return h.core }

func (h *heldStream) awaitVersion(ctx context.Context, version int64) error {
	return h.folder.awaitVersion(ctx, h.stream, version)
}

func (h *heldStream) awaitAppend(ctx context.Context, appended client.AppendResult) error {
	return h.folded.AwaitOffset(ctx, h.definition.Topic, appended.Partition, appended.LastOffset()+1)
}

func (h *heldStream) close() {
	if h.from != nil {
		h.from.Release(h.partition)
	}
}
