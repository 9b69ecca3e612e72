package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// batchFetchTimeout bounds the wait for one node's copy.
const batchFetchTimeout = 400 * time.Millisecond

// A replicaSource gives the log what other nodes have of data that is damaged here. See "Damage" in
// log/DESIGN.md.
type replicaSource struct{ broker *Broker }

var _ log.RepairSource = replicaSource{}

// Batch implements log.RepairSource. Any node that has applied the batch can answer, whether it leads or not.
func (s replicaSource) Batch(ctx context.Context, _ record.Shard, row *record.BatchInfo) ([]byte, error) {
	var w rpc.Writer
	w.Int(int64(row.Partition))
	w.Int(int64(row.BaseOffset))
	w.Int(int64(row.NextOffset() - 1))
	failure := fmt.Errorf("no other node is connected: %w", apierr.ErrStorage)
	for _, peer := range s.broker.config.Replication.Peers() {
		if !peer.Connected {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, batchFetchTimeout)
		response, err := rpc.Call(asking, s.broker.config.Replication, peer.Node, kinds.CallReadBatch, w)
		cancel()
		if err == nil {
			err = checkCopy(response.Buf, row)
		}
		if err == nil {
			return response.Buf, nil
		}
		failure = fmt.Errorf("node %d: %w", peer.Node, err)
	}
	return nil, fmt.Errorf("get offsets %d to %d of partition %d: %w", row.BaseOffset, row.NextOffset()-1, row.Partition, failure)
}

// checkCopy compares another node's batch with what this node's entry says of it.
func checkCopy(b []byte, row *record.BatchInfo) error {
	if err := record.CheckBatch(b); err != nil {
		return err
	}
	batch := record.Batch(b)
	if len(b) != int(row.Bytes) || batch.BaseOffset() != row.BaseOffset || batch.LastOffsetDelta() != row.LastOffsetDelta {
		return fmt.Errorf("a batch of %d bytes at offset %d, wanted %d bytes at %d: %w", len(b), batch.BaseOffset(), row.Bytes, row.BaseOffset, apierr.ErrStorage)
	}
	return nil
}

// Entry implements log.RepairSource.
func (s replicaSource) Entry(ctx context.Context, shard record.Shard, i record.Index) (log.Entry, error) {
	return s.broker.config.Replication.Group(shard).Entry(ctx, i)
}

// handleBatch sends another node a batch that is stored here. A damaged one is not repaired first: the other node asks the
// next one.
func (s replicaSource) handleBatch(_ context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, first, last := record.Partition(r.Int()), record.Offset(r.Int()), record.Offset(r.Int())
	if r.Invalid {
		return fmt.Errorf("malformed batch request: %w", apierr.ErrInvalidRequest)
	}
	return s.writeStoredBatch(w, id, first, last)
}

// writeStoredBatch appends the batch that has exactly these offsets to a response.
func (s replicaSource) writeStoredBatch(w *rpc.Writer, id record.Partition, first, last record.Offset) error {
	p, err := s.broker.lookupPartition(id)
	if err != nil {
		return err
	}
	runs, err := s.broker.config.Index.Runs(id, first, 1, nil)
	if err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if len(runs) == 0 || runs[0].First > first || runs[0].IsCold() {
		return fmt.Errorf("offset %d of partition %d is not here: %w", first, id, apierr.ErrOffsetOutOfRange)
	}
	run, entries := &runs[0], p.state.shard.entries
	stored, held, err := entries.ReadWithoutRepair(run.Index, run.Position, run.Start, run.Bytes)
	if parts := p.state.shard.splitDamaged(run, first, err); parts != nil { // The damage may be in another batch.
		stored, held, err = entries.ReadWithoutRepair(run.Index, run.Position, parts[0].Start, parts[0].Bytes)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	defer held.Release()
	for len(stored) > 0 {
		batch, rest, err := record.NextBatch(stored)
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		case batch.BaseOffset() != first:
			stored = rest
		case batch.LastOffset() != last:
			return fmt.Errorf("offsets %d to %d lie in another batch here: %w", first, last, apierr.ErrStorage)
		case len(batch) >= rpc.MaxBytes:
			return fmt.Errorf("batch of %d bytes: %w", len(batch), apierr.ErrMessageTooLarge)
		default:
			w.Rest(batch)
			return nil
		}
	}
	return errors.Join(apierr.ErrOffsetOutOfRange, fmt.Errorf("offset %d of partition %d is not here", first, id))
}
