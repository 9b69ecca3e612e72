package state

import (
	"encoding/binary"
	"fmt"
)

// A ForeignCount is the number of records of a partition that a service has skipped because another
// program wrote them. The counts are not part of the digest.
type ForeignCount struct {
	Newest RecordPosition
	Count  int64
}

// CountForeignEvent counts a skipped record of a folded topic. A rebuild counts these again.
func (t *Tx) CountForeignEvent(p RecordPosition) { t.countForeign(spaceForeignEvents, p) }

// CountForeignInput counts a skipped record of an input topic, once even if it is read again.
func (t *Tx) CountForeignInput(p RecordPosition) { t.countForeign(spaceForeignInputs, p) }

func (t *Tx) countForeign(space byte, p RecordPosition) {
	key := checkpointKey(space, p.Topic, p.Partition)
	var counted ForeignCount
	if value, found := t.get(key); found {
		if counted = t.parseForeign(key, value); p.Offset <= counted.Newest.Offset {
			return
		}
	}
	t.set(key, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(p.Offset)), uint64(counted.Count+1)))
}

// Foreign returns the counts of the partitions that have skipped records.
func (t *Tx) Foreign() (counts []ForeignCount) {
	for _, space := range []byte{spaceForeignEvents, spaceForeignInputs} {
		for key, value := range t.scan([]byte{space}, []byte{space + 1}) {
			counts = append(counts, t.parseForeign(key, value))
		}
	}
	return counts
}

func (t *Tx) parseForeign(key, value []byte) ForeignCount {
	topic, partition, err := parseCheckpointKey(key)
	if err != nil || len(value) != 16 {
		t.fail(fmt.Errorf("read count %q from state database %s: %w", key, t.database.path, errKey))
		return ForeignCount{}
	}
	return ForeignCount{
		Newest: RecordPosition{topic, partition, int64(binary.BigEndian.Uint64(value))},
		Count:  int64(binary.BigEndian.Uint64(value[8:])),
	}
}
