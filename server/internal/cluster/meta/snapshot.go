package meta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Rows calls visit for every row of the state, in the order of their keys; it stops at the first error.
func (v *View) Rows(visit func(key, value []byte) error) error {
	if err := v.access.Rows(func(row access.Row) error { return visit(append([]byte{rowAccess}, row.Key...), row.Value) }); err != nil {
		return err
	}
	for _, b := range v.brokers {
		if err := visit(nodeKey(rowBroker, b.Node), appendBroker(nil, b)); err != nil {
			return err
		}
	}
	if err := visit([]byte{rowCounters}, v.appendCounters(nil)); err != nil {
		return err
	}
	for key, t := range v.deleted.all() {
		if err := visit(append([]byte{rowDeleted}, key...), t.append(nil)); err != nil {
			return err
		}
	}
	if v.level > 0 {
		if err := visit([]byte{rowLevel}, v.appendLevel(nil)); err != nil {
			return err
		}
	}
	for name, g := range v.groups.all() {
		if err := visit(groupKey(name), appendGroup(nil, g)); err != nil {
			return err
		}
	}
	if len(v.lineage) > 0 {
		if err := visit([]byte{rowLineage}, appendLineage(nil, v.lineage)); err != nil {
			return err
		}
	}
	if v.tierID != "" {
		if err := visit([]byte{rowTier}, rows.AppendString(nil, v.tierID)); err != nil {
			return err
		}
	}
	if v.registry.Revision > 0 {
		if err := visit([]byte{rowRegistry}, v.registry.Encode()); err != nil {
			return err
		}
	}
	if len(v.restores) > 0 {
		if err := visit([]byte{rowRestores}, appendRestores(nil, v.restores)); err != nil {
			return err
		}
	}
	for _, node := range slices.SortedFunc(maps.Keys(v.settings), func(a, b int32) int { return int(int64(uint32(a)) - int64(uint32(b))) }) {
		if err := visit(nodeKey(rowSettings, node), v.settingMarks[node].append(appendConfigs(nil, v.settings[node]))); err != nil {
			return err
		}
	}
	for _, t := range v.byID.all() {
		if err := visit(topicKey(t.ID), appendTopic(nil, t)); err != nil {
			return err
		}
	}
	return nil
}

// Load adds a row from Replay or Rows to a StateMachine that was created without metadata. Rows may come in any order, each
// once.
func (m *StateMachine) Load(key, value []byte) error {
	if len(key) == 0 {
		return fmt.Errorf("metadata row without a key: %w", record.ErrCorrupt)
	}
	next := *m.view
	d := newDecoder(value)
	k := newDecoder(key[1:])
	switch key[0] {
	case rowCounters:
		next.nextPartition = max(next.nextPartition, uint32(d.Number(maxPartition)))
		next.nextProducerID = int64(d.Number(1<<63 - 1))
		next.version = d.Uint()
	case rowTopic:
		id := record.TopicID(k.array())
		t := d.topic()
		if d.Err() == nil && (t.ID != id || next.TopicByID(id) != nil || next.TopicByName(t.Name) != nil) {
			return fmt.Errorf("topic %q is there twice: %w", t.Name, record.ErrCorrupt)
		}
		if d.Err() == nil {
			next.addTopic(t)
		}
	case rowBroker:
		if b := d.broker(); d.Err() == nil {
			next.setBroker(b)
		}
		k.Bytes(4)
	case rowSettings:
		node := k.Bytes(4)
		if configs, marks := d.configs(), d.marks(); d.Err() == nil && k.Err() == nil {
			next.setSettings(int32(binary.BigEndian.Uint32(node)), configs, marks)
		}
	case rowGroup:
		if g := d.group(string(k.Bytes(len(key) - 1))); d.Err() == nil {
			next.setGroup(g)
		}
	case rowDeleted:
		next.deleted = next.deleted.put(string(k.Bytes(len(key)-1)), d.deletedTopic())
	case rowLevel:
		if err := next.setLevel(d); err != nil {
			return err
		}
	case rowRegistry:
		if err := next.loadRegistry(d); err != nil {
			return err
		}
		next.recomputeOptions()
	case rowLineage:
		next.lineage = d.lineage()
	case rowTier:
		next.tierID = d.String()
	case rowRestores:
		next.restores = d.restores()
	case rowAccess:
		if err := next.access.Load(access.Row{Key: k.Remaining(), Value: d.Remaining()}); err != nil {
			return err
		}
		m.view = &next
		return nil
	default:
		return fmt.Errorf("metadata row of kind %q: %w", key[0], record.ErrCorrupt)
	}
	if err := errors.Join(k.Finish(), d.Finish()); err != nil {
		return err
	}
	m.view = &next
	return nil
}

// Export writes the state, in the format of package rows.
func (m *StateMachine) Export(w io.Writer) error {
	if err := rows.Write(w, m.view.Rows); err != nil {
		return fmt.Errorf("export metadata: %w", err)
	}
	return nil
}

// Import replaces the state by an exported one. An error changes nothing.
func (m *StateMachine) Import(r io.Reader) error {
	fresh := &StateMachine{config: m.config, view: newView(m.config), dataShards: m.dataShards}
	if err := rows.Read(r, fresh.Load); err != nil {
		return fmt.Errorf("import metadata: %w", err)
	}
	m.view = fresh.view
	return nil
}
