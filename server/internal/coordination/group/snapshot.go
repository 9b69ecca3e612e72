package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// Rows calls visit for every row of the replicated state, in a fixed order; it stops at the first error.
func (m *StateMachine) Rows(visit func(key, value []byte) error) error {
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		e := m.groups[id]
		if e.stored != nil {
			if err := visit(groupKey(id), appendGroup(nil, e.stored)); err != nil {
				return err
			}
		}
		if err := e.pendingRows(id, visit); err != nil {
			return err
		}
		if err := e.consumer.consumerRows(id, visit); err != nil {
			return err
		}
		for _, topic := range slices.Sorted(maps.Keys(e.offsets)) {
			for _, index := range slices.Sorted(maps.Keys(e.offsets[topic])) {
				if err := visit(offsetKey(id, topic, index), appendOffset(nil, e.offsets[topic][index])); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Load adds a row from Replay or Rows to a StateMachine that does not lead. Rows may come in any order.
// Neither key nor value is kept.
func (m *StateMachine) Load(key, value []byte) error {
	if len(key) == 0 {
		return fmt.Errorf("group row without a key: %w", record.ErrCorrupt)
	}
	k, v := newDecoder(key[1:]), newDecoder(value)
	switch key[0] {
	case rowGroup:
		s := v.group()
		if err := v.Finish(); err != nil {
			return err
		}
		m.entry(string(key[1:])).stored = s
	case rowOffset:
		id, topic := k.String(), k.String()
		index := k.Bytes(4)
		o := v.offset()
		if err := errors.Join(k.Finish(), v.Finish()); err != nil {
			return err
		}
		m.entry(id).setOffset(topic, int32(binary.BigEndian.Uint32(index)), o)
	case rowPending:
		id := k.String()
		producerID := k.Bytes(8)
		p := v.pendingRow()
		if err := errors.Join(k.Finish(), v.Finish()); err != nil {
			return err
		}
		m.entry(id).setPending(int64(binary.BigEndian.Uint64(producerID)), p)
	case rowConsumerGroup, rowConsumerMember:
		return m.loadConsumerRow(key[0], k, v)
	default:
		return fmt.Errorf("group row of kind %q: %w", key[0], record.ErrCorrupt)
	}
	return nil
}

// Export writes the replicated state, in the format of package rows.
func (m *StateMachine) Export(w io.Writer) error {
	if err := rows.Write(w, m.Rows); err != nil {
		return fmt.Errorf("export groups: %w", err)
	}
	return nil
}

// Import replaces the replicated state of a StateMachine that does not lead by an exported one. An error changes
// nothing.
func (m *StateMachine) Import(r io.Reader) error {
	fresh := New(m.config)
	if err := rows.Read(r, fresh.Load); err != nil {
		return fmt.Errorf("import groups: %w", err)
	}
	m.groups = fresh.groups
	return nil
}
