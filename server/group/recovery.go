package group

import (
	"encoding/binary"
	"errors"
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
