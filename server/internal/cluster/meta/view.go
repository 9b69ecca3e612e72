package meta

import (
	"cmp"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A View is the metadata at one time. It is immutable and may be read by any goroutine.
type View struct {
	config *Config

	byName sortedMap[string, *Topic]
	byID   sortedMap[string, *Topic]
	// collidingNames has the names that contain a dot or an underscore, each with its collisionKey as a prefix.
	collidingNames sortedMap[string, struct{}]
	ranges         sortedMap[uint32, partitionRange] // by the first partition number
	// demanding has the names of the topics that enforce a min.insync.replicas above 1, by their demandKey.
	demanding sortedMap[string, string]
	deleted   sortedMap[string, *deletedTopic] // by deletedKey

	access   *access.Rules
	brokers  []*Broker                   // sorted by number
	settings map[int32]map[string]string // of brokers, by node; allNodes for all

	registry *members.Registry
	restores []Restore
	tierID   string
	lineage  history.Lineage // changes only while the node is stopped

	settingMarks map[int32]ConfigMarks // of settings, likewise

	groups          sortedMap[string, *Group]
	defaultGroup    *Group
	traits          sortedMap[string, struct{}] // the topic id, a queueTrait and the name of each queue that has it
	letterQueues    sortedMap[string, struct{}] // the name of a dead-letter topic, a zero byte and the name of each group that names it
	queuePartitions int

	nextPartition      uint32
	nextProducerID     int64
	version            uint64
	level              uint32 // see Level
	deletions          uint64 // of topics; not replicated
	partitions         int
	partitionsPerShard [256]int32 // partitions by shard
}

// A partitionRange is a range of consecutive partition numbers of one topic.
type partitionRange struct {
	topic string // id
	base  int32  // index of the first one within the topic
	count int32
}

func newView(config *Config) *View {
	v := &View{config: config, access: &access.Rules{}, registry: &members.Registry{}}
	v.defaultGroup = &Group{Options: v.groupOptions(nil)}
	return v
}

// TopicByName returns the topic of this name, or nil.
func (v *View) TopicByName(name string) *Topic {
	t, _ := v.byName.get(name)
	return t
}

// TopicByID returns the topic of this id, or nil.
func (v *View) TopicByID(id record.TopicID) *Topic {
	t, _ := v.byID.get(string(id[:]))
	return t
}

// Topics yields all topics, sorted by name.
func (v *View) Topics() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for _, t := range v.byName.all() {
			if !yield(t) {
				return
			}
		}
	}
}

// TopicCount returns how many topics there are.
func (v *View) TopicCount() int { return v.byName.count }

// PartitionCount returns how many partitions there are.
func (v *View) PartitionCount() int { return v.partitions }

// PartitionsIn returns how many partitions a shard has.
func (v *View) PartitionsIn(shard record.Shard) int { return int(v.partitionsPerShard[shard]) }

// TopicsDemanding returns the sorted names of the topics that reject writes in a cluster of so many nodes, because of
// their min.insync.replicas.
func (v *View) TopicsDemanding(nodes int) (names []string) {
	for _, name := range v.demanding.from(demandKey(nodes+1, "")) {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func demandKey(replicas int, topic string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(replicas))) + topic
}

// DeletedPartitions returns how many partitions the cluster has ever deleted.
func (v *View) DeletedPartitions() int { return int(v.nextPartition) - v.partitions }

// Partition returns a partition's topic and its index there, or a nil topic if the partition does not exist.
func (v *View) Partition(number record.Partition) (topic *Topic, index int32) {
	first, ok := v.ranges.floor(uint32(number))
	if !ok || uint32(number)-first.key >= uint32(first.value.count) {
		return nil, 0
	}
	topic, _ = v.byID.get(first.value.topic)
	return topic, first.value.base + int32(uint32(number)-first.key)
}

// IsDeleted reports whether a partition existed and was deleted. Its number is never reused.
// It is false for numbers that are not assigned yet as of this view.
func (v *View) IsDeleted(number record.Partition) bool {
	if uint32(number) >= v.nextPartition {
		return false
	}
	topic, _ := v.Partition(number)
	return topic == nil
}

// Brokers returns the registered brokers, sorted by number. The slice must not be changed.
func (v *View) Brokers() []*Broker { return v.brokers }

// Broker returns the broker of this number, or nil.
func (v *View) Broker(node int32) *Broker {
	i, found := slices.BinarySearchFunc(v.brokers, node, func(b *Broker, n int32) int { return cmp.Compare(b.Node, n) })
	if !found {
		return nil
	}
	return v.brokers[i]
}

// Version returns the number of records that led to this view. Views of the same version are equal on all nodes.
func (v *View) Version() uint64 { return v.version }

// Deletions returns how many topics were deleted since this node started to replay.
func (v *View) Deletions() uint64 { return v.deletions }

// The methods below modify a view that is not published yet.

func (v *View) setTopic(t *Topic) {
	if old := v.TopicByName(t.Name); old != nil {
		v.demanding = v.demanding.remove(demandKey(old.Options.MinInsyncReplicas, t.Name))
	}
	if o := &t.Options; o.MinInsyncEnforced && o.MinInsyncReplicas > 1 {
		v.demanding = v.demanding.put(demandKey(o.MinInsyncReplicas, t.Name), t.Name)
	}
	v.byName = v.byName.put(t.Name, t)
	v.byID = v.byID.put(string(t.ID[:]), t)
}

func (v *View) addTopic(t *Topic) {
	t.Options = v.options(t)
	v.setTopic(t)
	if key, ok := collisionKey(t.Name); ok {
		v.collidingNames = v.collidingNames.put(key+t.Name, struct{}{})
	}
	v.addPartitions(t, 0)
}

// addPartitions adds the partitions of t from index base on.
func (v *View) addPartitions(t *Topic, base int) {
	for _, p := range t.Partitions[base:] {
		v.partitionsPerShard[p.Shard]++
	}
	v.partitions += len(t.Partitions) - base
	t.visitRanges(func(first, count int) {
		if first+count <= base {
			return
		}
		number := uint32(t.Partitions[first].Partition)
		v.ranges = v.ranges.put(number, partitionRange{topic: string(t.ID[:]), base: int32(first), count: int32(count)})
		v.nextPartition = max(v.nextPartition, number+uint32(count))
	})
}

func (v *View) removeTopic(t *Topic) {
	v.demanding = v.demanding.remove(demandKey(t.Options.MinInsyncReplicas, t.Name))
	v.byName = v.byName.remove(t.Name)
	v.byID = v.byID.remove(string(t.ID[:]))
	if key, ok := collisionKey(t.Name); ok {
		v.collidingNames = v.collidingNames.remove(key + t.Name)
	}
	t.visitRanges(func(first, _ int) { v.ranges = v.ranges.remove(uint32(t.Partitions[first].Partition)) })
	for _, p := range t.Partitions {
		v.partitionsPerShard[p.Shard]--
	}
	v.partitions -= len(t.Partitions)
	v.deletions++
}

func (v *View) setBroker(b *Broker) {
	i, found := slices.BinarySearchFunc(v.brokers, b.Node, func(b *Broker, n int32) int { return cmp.Compare(b.Node, n) })
	v.brokers = slices.Clone(v.brokers)
	if found {
		v.brokers[i] = b
		return
	}
	v.brokers = slices.Insert(v.brokers, i, b)
}

func (v *View) setSettings(node int32, configs map[string]string, marks ConfigMarks) {
	settings, settingMarks := maps.Clone(v.settings), maps.Clone(v.settingMarks)
	if settings == nil {
		settings, settingMarks = map[int32]map[string]string{}, map[int32]ConfigMarks{}
	}
	settings[node], settingMarks[node] = configs, marks
	if len(configs) == 0 {
		delete(settings, node)
		delete(settingMarks, node)
	}
	v.settings, v.settingMarks = settings, settingMarks
	if node == allNodes || node == v.config.Node {
		v.recomputeOptions()
	}
}

// recomputeOptions updates the options of all topics.
func (v *View) recomputeOptions() {
	for t := range v.Topics() {
		updated := *t
		updated.Options = v.options(t)
		v.setTopic(&updated)
	}
}

// collisionKey returns a prefix that is the same for all names that collide: those that differ only in dots and underscores. Kafka
// rejects such topics, since their metrics would have the same name.
func collisionKey(name string) (string, bool) {
	if !strings.ContainsAny(name, "._") {
		return "", false
	}
	return strings.ReplaceAll(name, ".", "_") + "\x00", true
}

// collidingTopic returns a topic whose name differs from name only in dots and underscores, or "".
func (v *View) collidingTopic(name string) string {
	key, ok := collisionKey(name)
	if !ok {
		return ""
	}
	for found := range v.collidingNames.from(key) {
		other, ok := strings.CutPrefix(found, key)
		if !ok {
			return ""
		}
		if other != name {
			return other
		}
	}
	return ""
}
