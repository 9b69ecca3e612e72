package group

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/stela-db/stela/log/record"
)

// A TransactionStep says that a transaction has offsets in a group, or has ended there. A recovery
// compares these steps with what the transaction's coordinator knows.
type TransactionStep struct {
	Group            string
	ProducerID       int64
	Transaction      uint64
	Ended, Committed bool
}

// ParseTransactionRecord decodes a record. The step is zero for a record that is not about a transaction.
func ParseTransactionRecord(entry []byte) (TransactionStep, error) {
	d := newDecoder(entry)
	kind := d.Byte()
	if kind != recordPendingOffsets && kind != recordEndTransaction {
		return TransactionStep{}, d.Err()
	}
	s := TransactionStep{Group: d.String(), ProducerID: d.Int(), Transaction: d.Uint(), Ended: kind == recordEndTransaction}
	s.Committed = s.Ended && d.Byte() != 0
	return s, d.Err()
}

// ParseTransactionRow decodes a row. The step is zero for a row that is not about a transaction.
func ParseTransactionRow(key, value []byte) (TransactionStep, error) {
	k, v := newDecoder(key), newDecoder(value)
	if k.Byte() != rowPending {
		return TransactionStep{}, k.Err()
	}
	name, producerID, number := k.String(), k.Bytes(8), v.Uint()
	if err := errors.Join(k.Finish(), v.Err()); err != nil {
		return TransactionStep{}, err
	}
	return TransactionStep{Group: name, ProducerID: int64(binary.BigEndian.Uint64(producerID)), Transaction: number}, nil
}

// FencedRow returns what becomes of a row when a new history begins, or nil if it is deleted. Groups
// lose their members, which have to join again and then start from the committed offsets. Unless ends
// is nil, an offset beyond its partition's end moves back, or the group would skip the next records.
func FencedRow(key, value []byte, ends map[record.Partition]record.Offset, now time.Time) ([]byte, error) {
	d := newDecoder(value)
	kind := newDecoder(key).Byte()
	if ends == nil && (kind == rowOffset || kind == rowPending) {
		return value, nil
	}
	switch kind {
	case rowGroup:
		s := d.group()
		if len(s.members) > 0 {
			s = &storedGroup{generation: s.generation + 1, protocolType: s.protocolType, sinceMs: now.UnixMilli()}
		}
		return appendGroup(nil, s), d.Finish()
	case rowConsumerGroup:
		return appendConsumerHeader(nil, &consumerGroup{epoch: d.consumerHeader().epoch + 1, sinceMs: now.UnixMilli()}), d.Finish()
	case rowConsumerMember:
		return nil, nil
	case rowOffset:
		o := d.offset()
		o.offset = min(o.offset, ends[o.number])
		return appendOffset(nil, o), d.Finish()
	case rowPending:
		p := d.pendingRow()
		for _, topic := range p.topics {
			for i, partition := range topic.Partitions {
				topic.Partitions[i].Offset = min(partition.Offset, ends[partition.Number])
			}
		}
		return appendPending(nil, p), d.Finish()
	}
	return value, nil
}
