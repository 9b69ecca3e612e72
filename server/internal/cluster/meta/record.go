package meta

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// The kinds of records. A record starts with its kind. Numbers are varints, strings are prefixed with their length.
const (
	recordTopic         = 1  // creates a topic: see appendTopic
	recordAddPartitions = 2  // adds partitions: topic id, count, first partition number, shards
	recordDelete        = 3  // deletes a topic: topic id
	recordConfigs       = 4  // replaces all configs of a topic: topic id, configs, marks if any
	recordSettings      = 5  // replaces all configs of a broker: node (allNodes for all), configs, marks if any
	recordBroker        = 6  // registers a broker: see appendBroker
	recordProducerIDs   = 7  // allocates producer ids: the next one that is free
	recordLevel         = 8  // raises the feature level: the new one
	recordAccess        = 9  // changes rows of access.Rules
	recordGroup         = 10 // replaces a group: its name, then see appendGroup
	recordRegistry      = 11 // replaces the registry of nodes: its JSON
	recordTier          = 12 // sets the ID of the tier's location
)

// The kinds of rows, which make up the state. A key starts with its kind.
const (
	rowCounters = 'c' // next partition number, next producer id, version
	rowTopic    = 't' // + topic id
	rowBroker   = 'b' // + node, big-endian
	rowSettings = 's' // + node, big-endian
	rowLevel    = 'f' // feature level; absent at level 0
	rowGroup    = 'g' // + name
	rowAccess   = 'a' // + the key of a row of access.Rules
	rowRegistry = 'n' // the registry of nodes; absent while it is empty
	rowRestores = 'r' // see appendRestores; absent if there was none
	rowLineage  = 'h' // see appendLineage; absent in the original history
	rowDeleted  = 'd' // + see deletedKey; a deletedTopic
	rowTier     = 'l' // the ID of the tier's location; absent without one
)

// allNodes is the node number for the configs of all brokers.
const allNodes int32 = -1

// maxPartition is greater than every partition number: the highest number is never used.
const maxPartition = 1<<32 - 1

func topicKey(id record.TopicID) []byte { return append([]byte{rowTopic}, id[:]...) }

func nodeKey(kind byte, node int32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kind}, uint32(node))
}

// Replay applies a committed record. changed, if not nil, is called for each row of the state that the record
// writes or deletes (value nil), and may keep key and value. A record that is malformed or does not
// fit the state is an error and changes nothing.
func (m *StateMachine) Replay(entry []byte, changed func(key, value []byte)) error {
	if changed == nil {
		changed = func(_, _ []byte) {}
	}
	d := newDecoder(entry)
	next := *m.view // A shallow copy is enough: sorted maps are immutable, and other maps and slices are cloned before a change.
	var err error
	switch kind := d.Byte(); kind {
	case recordTopic:
		err = next.replayTopic(d, changed)
	case recordAddPartitions:
		err = next.replayAddPartitions(d, changed)
	case recordDelete:
		err = next.replayDelete(d, changed)
	case recordConfigs:
		err = next.replayConfigs(d, changed)
	case recordSettings:
		err = next.replaySettings(d, changed)
	case recordBroker:
		broker := d.broker()
		if err = d.Finish(); err == nil {
			next.setBroker(broker)
			changed(nodeKey(rowBroker, broker.Node), appendBroker(nil, broker))
		}
	case recordProducerIDs:
		id := int64(d.Number(1<<63 - 1))
		if err = d.Finish(); err == nil && id < next.nextProducerID {
			err = fmt.Errorf("next producer id %d after %d: %w", id, next.nextProducerID, record.ErrCorrupt)
		}
		next.nextProducerID = id
	case recordLevel:
		if err = next.setLevel(d); err == nil {
			changed([]byte{rowLevel}, next.appendLevel(nil))
		}
	case recordGroup:
		err = next.replayGroup(d, changed)
	case recordRegistry:
		err = next.replayRegistry(d, changed)
	case recordTier:
		next.tierID = d.String()
		if err = d.Finish(); err == nil {
			changed([]byte{rowTier}, rows.AppendString(nil, next.tierID))
		}
	case recordAccess:
		err = next.replayAccess(d, changed)
	default:
		err = fmt.Errorf("metadata record of kind %d: %w", kind, record.ErrCorrupt)
	}
	if err != nil {
		return err
	}
	next.version++
	changed([]byte{rowCounters}, next.appendCounters(nil))
	m.view = &next
	return nil
}

func (v *View) appendCounters(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(v.nextPartition))
	dst = binary.AppendUvarint(dst, uint64(v.nextProducerID))
	return binary.AppendUvarint(dst, v.version)
}

func (v *View) replayTopic(d *decoder, changed func(key, value []byte)) error {
	t := d.topic()
	if err := d.Finish(); err != nil {
		return err
	}
	if len(t.Partitions) == 0 || v.TopicByID(t.ID) != nil || v.TopicByName(t.Name) != nil {
		return fmt.Errorf("topic %q is created twice or without partitions: %w", t.Name, record.ErrCorrupt)
	}
	if err := v.checkNew(t.Partitions); err != nil {
		return err
	}
	v.addTopic(t)
	changed(topicKey(t.ID), appendTopic(nil, t))
	return nil
}

// checkNew checks that new partitions have the next free numbers and are in data shards.
func (v *View) checkNew(partitions []PartitionInfo) error {
	for i, p := range partitions {
		if want := v.nextPartition + uint32(i); uint32(p.Partition) != want {
			return fmt.Errorf("partition number %d, wanted %d: %w", p.Partition, want, record.ErrCorrupt)
		}
		if p.Shard == record.Metadata {
			return fmt.Errorf("partition number %d in the metadata shard: %w", p.Partition, record.ErrCorrupt)
		}
	}
	return nil
}

func (d *decoder) knownTopic(v *View) *Topic {
	id := record.TopicID(d.array())
	t := v.TopicByID(id)
	if t == nil && d.Err() == nil {
		d.Fail(fmt.Sprintf("unknown topic %x", id))
	}
	return t
}

func (v *View) replayAddPartitions(d *decoder, changed func(key, value []byte)) error {
	t := d.knownTopic(v)
	added := d.partitions(nil, d.Count(1))
	if err := d.Finish(); err != nil {
		return err
	}
	if err := v.checkNew(added); err != nil {
		return err
	}
	grown := *t
	grown.Partitions = append(slices.Clip(t.Partitions), added...)
	v.addPartitions(&grown, len(t.Partitions))
	v.setTopic(&grown)
	changed(topicKey(t.ID), appendTopic(nil, &grown))
	return nil
}

func (v *View) replayDelete(d *decoder, changed func(key, value []byte)) error {
	t := d.knownTopic(v)
	if err := d.Finish(); err != nil {
		return err
	}
	v.removeTopic(t)
	changed(topicKey(t.ID), nil)
	v.rememberDeleted(t, changed)
	return nil
}

func (v *View) replayConfigs(d *decoder, changed func(key, value []byte)) error {
	t := d.knownTopic(v)
	configs, marks := d.configs(), d.marks()
	if err := d.Finish(); err != nil {
		return err
	}
	altered := *t
	altered.Configs, altered.Marks = configs, marks
	altered.Options = v.options(&altered)
	v.setTopic(&altered)
	changed(topicKey(t.ID), appendTopic(nil, &altered))
	return nil
}

func (v *View) replaySettings(d *decoder, changed func(key, value []byte)) error {
	node := d.node()
	configs, marks := d.configs(), d.marks()
	if err := d.Finish(); err != nil {
		return err
	}
	v.setSettings(node, configs, marks)
	key := nodeKey(rowSettings, node)
	if len(configs) == 0 {
		changed(key, nil)
		return nil
	}
	changed(key, marks.append(appendConfigs(nil, configs)))
	return nil
}
