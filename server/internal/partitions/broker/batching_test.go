package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// eventStore is the partition whose topic keeps streams; nothing is deleted there.
const eventStore record.Partition = 1

// An entryMaker makes a log of entries that a leader may have written, with rows and commands of all kinds.
type entryMaker struct {
	random   *rand.Rand
	entries  []replication.Committed
	time     int64
	next     map[record.Partition]record.Offset
	start    map[record.Partition]record.Offset
	dropped  map[record.Partition]bool
	versions map[string]int64
	active   map[producers.Key]int64 // time of the last entry
	groups   *group.StateMachine
}

func newEntryMaker(seed uint64) *entryMaker {
	m := &entryMaker{
		random: rand.New(rand.NewPCG(seed, 0)), time: 1000,
		next: map[record.Partition]record.Offset{}, start: map[record.Partition]record.Offset{}, dropped: map[record.Partition]bool{},
		versions: map[string]int64{}, active: map[producers.Key]int64{}, groups: group.New(group.Config{}),
	}
	m.groups.Lead(time.UnixMilli(0))
	return m
}

// add adds one entry.
func (m *entryMaker) add() {
	m.time += int64(m.random.IntN(3)) // entries may share a millisecond
	number := uint64(len(m.entries) + 1)
	commands := record.AppendCommand(nil, kinds.CommandStamp, layout.Stamp{Generation: 1, Number: number, Time: m.time}.Append(nil))
	var rows []record.BatchInfo
	position := uint32(0)
	for id := range record.Partition(3) {
		id++
		if m.dropped[id] || m.random.IntN(2) == 0 {
			continue
		}
		producer := producers.Key{Partition: id, ID: int64(m.random.IntN(3))}
		row := record.BatchInfo{
			Partition: id, BaseOffset: m.next[id], LastOffsetDelta: int32(m.random.IntN(3)), Position: position, Bytes: 100,
			ProducerID: producer.ID, BaseSequence: int32(m.random.IntN(100)), MaxTimestamp: int64(m.random.IntN(1000)),
		}
		if id == eventStore {
			key := fmt.Sprint("k", m.random.IntN(4))
			commands = record.AppendCommand(commands, kinds.CommandVersions, streams.AppendVersion(streams.AppendVersionsHeader(nil, id, row.BaseOffset), []byte(key), m.versions[key], 0, streams.EventID{1}))
			m.versions[key]++
		}
		m.next[id] += record.Offset(row.LastOffsetDelta) + 1
		m.active[producer] = m.time
		rows, position = append(rows, row), position+100
	}
	commands = m.addCommands(commands)
	m.entries = append(m.entries, replication.Committed{
		Index: record.Index(number), Term: 1, Position: record.Position(number) * 1000, Bytes: position, Tail: record.AppendFooter(nil, rows, commands, 1),
	})
}

// addCommands adds a command of a random kind.
func (m *entryMaker) addCommands(commands []byte) []byte {
	id := record.Partition(m.random.IntN(3) + 1)
	producer := producers.Key{Partition: id, ID: int64(m.random.IntN(3))}
	switch m.random.IntN(8) {
	case 0, 1, 2:
		if last, ok := m.active[producer]; ok {
			return producers.AppendExpire(commands, producer, last-int64(m.random.IntN(2)))
		}
	case 3:
		m.active[producer] = m.time
		return producers.AppendSequence(commands, producer, 0, producers.Batch{First: 1, Last: 2, Base: 3})
	case 4:
		if id != eventStore && m.start[id] < m.next[id] && !m.dropped[id] {
			m.start[id]++
			return layout.AppendLogStart(commands, id, m.start[id])
		}
	case 5:
		if m.random.IntN(8) == 0 && len(m.dropped) == 0 {
			m.dropped[id] = true
			return layout.AppendDrop(commands, id)
		}
	case 6:
		return layout.AppendLevel(commands, 1)
	case 7:
		effects := m.groups.Handle(time.UnixMilli(m.time), 1, &group.OffsetCommit{
			Group: "g", Generation: -1, Retention: -1, Topics: []group.CommitTopic{{Name: "t", Partitions: []group.CommitPartition{{Offset: record.Offset(m.time)}}}},
		})
		for _, entry := range effects.Records {
			commands = record.AppendCommand(commands, kinds.CommandGroup, entry)
		}
	}
	return commands
}

// TestReplicasDecideFromTheLog applies the same entries in different groups, and with restarts in between: the resulting
// state is the same.
func TestReplicasDecideFromTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		n := c.anyNode()
		s := n.shard(1)
		if err := errors.Join(n.Broker.Close(), n.replication.Close()); err != nil {
			t.Fatal(err)
		}
		apply := func(entries []replication.Committed, together func() int) []string {
			m := s.machine
			if err := m.updateIndex(func(b *index.Batch) { b.DropShard(1) }); err != nil {
				t.Fatal(err)
			}
			reload := func() {
				for _, p := range n.partitions.inShard(s) {
					p.invalidate()
				}
				if err := m.load(); err != nil {
					t.Fatal(err)
				}
			}
			reload()
			for len(entries) > 0 {
				count := together()
				if count == 0 {
					reload()
					continue
				}
				count = min(count, len(entries))
				m.Apply(entries[:count])
				if m.failed != nil {
					t.Fatal(m.failed)
				}
				entries = entries[count:]
			}
			rows := n.rows()
			for id := range record.Partition(3) {
				runs, err := n.index.Runs(id+1, 0, 1000, nil)
				if err != nil {
					t.Fatal(err)
				}
				rows = append(rows, fmt.Sprintf("partition %d: %+v", id+1, runs))
			}
			return rows
		}
		for seed := range shortOr[uint64](15, 60) {
			maker := newEntryMaker(seed)
			for range 40 {
				maker.add()
			}
			want := apply(maker.entries, func() int { return 1 })
			same(t, fmt.Sprintf("seed %d, all at once", seed), apply(maker.entries, func() int { return len(maker.entries) }), want)
			same(t, fmt.Sprintf("seed %d, in groups", seed), apply(maker.entries, func() int { return maker.random.IntN(6) }), want)
			if t.Failed() {
				break
			}
		}
		if err := errors.Join(n.index.Close(), n.log.Close()); err != nil {
			t.Error(err)
		}
		n.Broker = nil
	})
}
