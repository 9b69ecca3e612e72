package meta

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// producersPerMillisecond is far more ids than a cluster hands out. A history whose ids start from the
// clock shares none with a lost one, even if both began from the same backup.
const producersPerMillisecond = 1 << 10

// Lineage returns the forks that led to the cluster's present history.
func (v *View) Lineage() history.Lineage { return v.lineage }

// BeginHistory records a fork on a stopped node whose partitions have the given ends, and calls changed
// as Replay does. The node is the only one of its cluster, so it may raise the feature level by itself.
func (m *StateMachine) BeginHistory(now time.Time, recoveredFrom string, ends map[record.Partition]record.Offset, changed func(key, value []byte)) error {
	if !m.view.IsAtFloor() {
		if err := m.Replay(binary.AppendUvarint([]byte{recordLevel}, uint64(FloorLevel)), changed); err != nil {
			return err
		}
	}
	next := *m.view
	fork := history.Fork{ID: max(history.ID(now.UnixMilli()), next.lineage.Present()+1), RecoveredFrom: recoveredFrom, Ends: map[[16]byte][]int64{}}
	fork.FirstProducer = max(next.nextProducerID, int64(fork.ID)*producersPerMillisecond)
	for topic := range next.Topics() {
		for _, p := range topic.Partitions {
			fork.Ends[topic.ID] = append(fork.Ends[topic.ID], int64(ends[p.Partition]))
		}
	}
	next.lineage, next.nextProducerID = append(slices.Clip(next.lineage), fork), fork.FirstProducer
	changed([]byte{rowLineage}, appendLineage(nil, next.lineage))
	changed([]byte{rowCounters}, next.appendCounters(nil))
	m.view = &next
	return nil
}

// appendLineage appends, for each fork, its ID, its first producer id, the recovered cluster and its
// topics with their ends.
func appendLineage(dst []byte, lineage history.Lineage) []byte {
	for _, fork := range lineage {
		dst = binary.AppendVarint(binary.AppendVarint(dst, int64(fork.ID)), fork.FirstProducer)
		dst = rows.AppendString(dst, fork.RecoveredFrom)
		dst = binary.AppendUvarint(dst, uint64(len(fork.Ends)))
		for _, topic := range slices.SortedFunc(maps.Keys(fork.Ends), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }) {
			dst = binary.AppendUvarint(append(dst, topic[:]...), uint64(len(fork.Ends[topic])))
			for _, end := range fork.Ends[topic] {
				dst = binary.AppendVarint(dst, end)
			}
		}
	}
	return dst
}

func (d *decoder) lineage() (lineage history.Lineage) {
	for d.Err() == nil && len(d.Remaining()) > 0 {
		fork := history.Fork{ID: history.ID(d.Int()), FirstProducer: d.Int(), RecoveredFrom: d.String(), Ends: map[[16]byte][]int64{}}
		for range d.Count(len(record.TopicID{})) {
			topic := d.array()
			for range d.Count(1) {
				fork.Ends[topic] = append(fork.Ends[topic], d.Int())
			}
		}
		lineage = append(lineage, fork)
	}
	return lineage
}
