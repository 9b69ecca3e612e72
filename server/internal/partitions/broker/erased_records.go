package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// The errors of EraseRecord.
var (
	ErrNoRecord = errors.New("the partition has no record at this offset")
	ErrHasKey   = errors.New("the record has a key, so it is an event of a stream")
)

// EraseRecord starts the erasure of a record without a key in an event store. It is safe to repeat.
func (p *Partition) EraseRecord(ctx context.Context, offset record.Offset) (erasure.Status, error) {
	if err := p.checkRecordErasures(); err != nil {
		return erasure.Status{}, err
	}
	start, end, err := p.CatchUp(ctx)
	if err != nil {
		return erasure.Status{}, err
	}
	target, verdict := layout.ErasedRecord{Partition: p.ID(), Offset: offset}, ErrNoRecord
	if offset < start { // Retention removed it before a conversion, which may have left its bytes.
		verdict = nil
	} else if offset < end {
		err = p.Scan(ctx, offset, offset+1, func(e *subscription.Event) bool {
			if target.Timestamp, verdict = e.Timestamp, nil; e.Key != nil {
				verdict = ErrHasKey
			}
			return false
		})
	}
	if err = cmp.Or(err, verdict); err != nil {
		return erasure.Status{}, err
	}
	return p.EraseRecords(ctx, []layout.ErasedRecord{target})
}

// RecordErasure returns the progress of a record's erasure, as ErasureStatus does for a stream.
func (p *Partition) RecordErasure(ctx context.Context, offset record.Offset) (erasure.Status, error) {
	if err := p.checkRecordErasures(); err != nil {
		return erasure.Status{}, err
	}
	status, _, err := p.callRecordErasures(ctx, false, []layout.ErasedRecord{{Offset: offset}})
	return status, err
}

func (p *Partition) checkRecordErasures() error {
	if !p.topic.Options.EventStore {
		return fmt.Errorf("topic %q: %w", p.topic.Name, apierr.ErrNotEventStore)
	}
	return p.state.shard.broker.CheckQuorum()
}

// EraseRecords implements erasure.Partition.
func (p *Partition) EraseRecords(ctx context.Context, records []layout.ErasedRecord) (erasure.Status, error) {
	status, _, err := p.callRecordErasures(ctx, true, records)
	return status, err
}

// CatchUp implements erasure.Partition.
func (p *Partition) CatchUp(ctx context.Context) (start, end record.Offset, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.DefaultTimeout)
	defer cancel()
	b := p.state.shard.broker
	_, wanted, err := p.callRecordErasures(ctx, false, nil)
	for local := (appliedTopic{b, p.topic}); err == nil; {
		if start, end, err = local.Offsets(p.number); err != nil || end >= wanted {
			break
		}
		if local.Await(ctx, []subscription.End{{Partition: p.number, Offset: end}}); ctx.Err() != nil {
			err = fmt.Errorf("node %d is behind the leader: %w", b.config.Node, apierr.ErrLeaderNotAvailable)
		}
	}
	return start, end, err
}

// callRecordErasures runs recordErasures on the partition's leader.
//
//	request:  partition, start the erasures, list of (offset, timestamp)
//	response: end of the partition, erasure.Status
func (p *Partition) callRecordErasures(ctx context.Context, start bool, records []layout.ErasedRecord) (status erasure.Status, end record.Offset, err error) {
	b := p.state.shard.broker
	err = rpc.CallLeader(ctx, replica{p}, true, func(node int32) (err error) {
		if node == b.config.Node {
			status, end, err = p.recordErasures(ctx, start, records)
			return err
		}
		var w rpc.Writer
		w.Int(int64(p.ID()))
		w.Bool(start)
		w.Int(int64(len(records)))
		for _, r := range records {
			w.Int(int64(r.Offset))
			w.Int(r.Timestamp)
		}
		response, err := rpc.Call(ctx, b.config.Replication, node, kinds.CallEraseRecords, w)
		if err == nil {
			end = record.Offset(response.Int())
			status, err = erasure.ReadStatus(response)
		}
		return err
	})
	return status, end, err
}

func (b *Broker) handleEraseRecords(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, start := record.Partition(r.Int()), r.Bool()
	records := make([]layout.ErasedRecord, r.Count())
	for i := range records {
		records[i] = layout.ErasedRecord{Partition: id, Offset: record.Offset(r.Int()), Timestamp: r.Int()}
	}
	if r.Invalid {
		return fmt.Errorf("malformed request to erase records: %w", apierr.ErrInvalidRequest)
	}
	p, err := b.lookupPartition(id)
	if err != nil {
		return err
	}
	status, end, err := p.recordErasures(ctx, start, records)
	w.Int(int64(end))
	status.Write(w)
	return err
}

// recordErasures may start the erasures of records. It returns the status of the first one that is not done.
func (p *Partition) recordErasures(ctx context.Context, start bool, records []layout.ErasedRecord) (status erasure.Status, end record.Offset, err error) {
	s := p.state.shard
	_, generation, err := p.state.leadership()
	if err == nil && start {
		err = s.requestRecordErasures(ctx, generation, records)
	}
	if err != nil {
		return status, 0, err
	}
	for _, r := range records {
		if status, err = s.eraser.RecordStatus(p.ID(), r.Offset); err != nil {
			return status, 0, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if !status.Done {
			break
		}
	}
	if end, err = p.HighWatermark(); err != nil {
		return status, 0, err
	}
	return status, end, s.verifyLeadership(ctx, generation)
}

func (s *shard) requestRecordErasures(ctx context.Context, generation uint64, records []layout.ErasedRecord) error {
	var commands []byte
	for _, r := range records {
		known, found, err := layout.ReadErasedRecord(s.broker.config.Index, s.id, r.Partition, r.Offset)
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if !found || known != r {
			commands = r.Append(commands)
		}
	}
	if commands == nil {
		return nil
	}
	return s.proposeInAndWait(ctx, generation, commands)
}

// applyEraseRecord starts the erasure of a record, also if an earlier one is pending or done.
func (m *shardStateMachine) applyEraseRecord(e *replication.Committed, body []byte) error {
	r, err := layout.ParseEraseRecord(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(r.Partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.Dropped {
		return err
	}
	r.Write(m.batch, m.shard.id)
	return m.updateErasure(e, r.Erasure(), func(row *layout.Erasure) { row.Before, row.Redacted = int64(e.Index), 0 })
}

// forgetErasedRecords removes the rows of a dropped partition's erased records.
func (m *shardStateMachine) forgetErasedRecords(p *partitionState) error {
	rows, scanError := m.shard.broker.config.Index.Scan(m.shard.id, layout.ErasedRecordsPrefix(p.id))
	for key := range rows {
		m.batch.Delete(m.shard.id, key)
	}
	return scanError()
}

// takesLetters reports whether a partition belongs to a dead-letter topic, whose letters an erasure may
// redact. The result depends on this node's metadata, so it must not affect the replicated state.
func (b *Broker) takesLetters(partition record.Partition) bool {
	topic, _ := b.View().Partition(partition)
	return topic != nil && topic.Options.TakesDeadLetters
}

// IsErased reports whether this node's replica knows of an erasure by position at an offset.
func (p *Partition) IsErased(offset record.Offset) (bool, error) {
	s := p.state.shard
	_, found, err := layout.ReadErasedRecord(s.broker.config.Index, s.id, p.ID(), offset)
	return found, err
}

// Quote is erasure.Eraser.Quote for the partition's shard.
func (p *Partition) Quote() (stored func()) { return p.state.shard.eraser.Quote() }
