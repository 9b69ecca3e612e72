package meta

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A Topic is one topic. It is immutable.
type Topic struct {
	Name       string
	ID         record.TopicID
	Partitions []PartitionInfo   // by the number within the topic
	Configs    map[string]string // that are stored for this topic; see EffectiveConfigs
	Marks      ConfigMarks       // of Configs
	Created    time.Time
	Options    TopicOptions // effective values on this node, from Configs, broker configs and defaults
	// Creator is the user who created the topic closed, and never changes. It is empty for other topics,
	// and for those that were created without access control or below feature level 8.
	Creator access.Principal
}

// A PartitionInfo is the location of one partition.
type PartitionInfo struct {
	Partition record.Partition // the number within the cluster
	Shard     record.Shard
}

// A Broker is one node of the cluster, with the addresses for clients.
type Broker struct {
	Node        int32
	Incarnation [16]byte // of its data directory
	Rack        string   // empty for none
	Listeners   []Listener
	HTTPAddress string // host:port; empty for none
}

// A Listener is the address that a broker advertises to clients that connected to the listener of this name.
type Listener struct {
	Name string
	Host string
	Port int32
}

// Equal reports whether both are the same.
func (b *Broker) Equal(other *Broker) bool {
	return b.Node == other.Node && b.Incarnation == other.Incarnation && b.Rack == other.Rack &&
		b.HTTPAddress == other.HTTPAddress && slices.Equal(b.Listeners, other.Listeners)
}

// visitRanges calls visit for each range of consecutive partition numbers. A topic has about one range for each time that partitions
// were added.
func (t *Topic) visitRanges(visit func(base, count int)) {
	base := 0
	for i := 1; i <= len(t.Partitions); i++ {
		if i == len(t.Partitions) || t.Partitions[i].Partition != t.Partitions[i-1].Partition+1 {
			visit(base, i-base)
			base = i
		}
	}
}

// appendTopic appends id, name, creation time in ms and configs, then for each range of partitions its count, the first number
// and the shard of each, and a zero; at the end the marks of the configs, if there are any. A topic with a creator
// always has the marks, and then the creator.
func appendTopic(dst []byte, t *Topic) []byte {
	dst = append(dst, t.ID[:]...)
	dst = rows.AppendString(dst, t.Name)
	dst = binary.AppendVarint(dst, t.Created.UnixMilli())
	dst = appendConfigs(dst, t.Configs)
	t.visitRanges(func(base, count int) {
		dst = binary.AppendUvarint(dst, uint64(count))
		dst = binary.AppendUvarint(dst, uint64(t.Partitions[base].Partition))
		for _, p := range t.Partitions[base : base+count] {
			dst = append(dst, byte(p.Shard))
		}
	})
	dst = binary.AppendUvarint(dst, 0)
	if t.Creator == "" {
		return t.Marks.append(dst)
	}
	return rows.AppendString(binary.AppendUvarint(dst, uint64(t.Marks)), string(t.Creator))
}

func (d *decoder) topic() *Topic {
	t := &Topic{ID: record.TopicID(d.array())}
	t.Name = d.String()
	t.Created = time.UnixMilli(d.Int()).UTC()
	t.Configs = d.configs()
	for {
		count := d.Count(1)
		if count == 0 || d.Err() != nil {
			if t.Marks = d.marks(); d.Err() == nil && len(d.Remaining()) > 0 {
				t.Creator = access.Principal(d.String())
			}
			return t
		}
		t.Partitions = d.partitions(t.Partitions, count)
	}
}

// partitions reads one range: the first number and count shards.
func (d *decoder) partitions(dst []PartitionInfo, count int) []PartitionInfo {
	first := d.Number(maxPartition)
	shards := d.Bytes(count)
	if d.Err() == nil && first+uint64(count) > maxPartition {
		d.Fail("partition number")
	}
	if d.Err() != nil {
		return dst
	}
	dst = slices.Grow(dst, count)
	for i, shard := range shards {
		dst = append(dst, PartitionInfo{Partition: record.Partition(first + uint64(i)), Shard: record.Shard(shard)})
	}
	return dst
}

func appendConfigs(dst []byte, configs map[string]string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(configs)))
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		dst = rows.AppendString(rows.AppendString(dst, name), configs[name])
	}
	return dst
}

func (d *decoder) configs() map[string]string {
	n := d.Count(2)
	configs := make(map[string]string, n)
	for range n {
		name := d.String()
		configs[name] = d.String()
	}
	return configs
}

func (d *decoder) array() (id [16]byte) {
	copy(id[:], d.Bytes(len(id)))
	return id
}

func appendBroker(dst []byte, b *Broker) []byte {
	dst = binary.AppendVarint(dst, int64(b.Node))
	dst = append(dst, b.Incarnation[:]...)
	dst = rows.AppendString(dst, b.Rack)
	dst = rows.AppendString(dst, b.HTTPAddress)
	dst = binary.AppendUvarint(dst, uint64(len(b.Listeners)))
	for _, l := range b.Listeners {
		dst = rows.AppendString(rows.AppendString(dst, l.Name), l.Host)
		dst = binary.AppendUvarint(dst, uint64(l.Port))
	}
	return dst
}

func (d *decoder) broker() *Broker {
	b := &Broker{Node: d.node(), Incarnation: d.array()}
	b.Rack, b.HTTPAddress = d.String(), d.String()
	for range d.Count(3) {
		l := Listener{Name: d.String(), Host: d.String()}
		l.Port = int32(d.Number(1<<16 - 1))
		b.Listeners = append(b.Listeners, l)
	}
	return b
}

// node reads a node's number, which may be allNodes.
func (d *decoder) node() int32 {
	v := d.Int()
	if v < int64(allNodes) || v > 1<<31-1 {
		d.Fail("node number")
		return 0
	}
	return int32(v)
}
