package state

import "encoding/binary"

// mixedKey is set once a second build has opened the rows. Like the copies of the checkpoints, it is in a
// space that Reset has emptied in every release.
var mixedKey = []byte{spaceBuildFolded, 0xff}

// Adopt records the build that writes the rows from now on, and reports whether another one has had them last.
//
// A release that records no builds leaves the stored one as it is. It is noticed because it moves
// the checkpoints without the copies that SetFolded keeps.
func (t *Tx) Adopt(build string) (changed bool) {
	last, _ := t.get([]byte{spaceBuild})
	for topic, offsets := range t.Folded() {
		for partition, next := range offsets {
			if next > 0 && (string(last) != build || t.checkpoint(checkpointKey(spaceBuildFolded, topic, int32(partition))) != next) {
				changed = true
				t.copyFolded(topic, int32(partition), next)
			}
		}
	}
	if changed {
		t.set(mixedKey, nil)
	}
	if string(last) != build {
		t.set([]byte{spaceBuild}, []byte(build))
	}
	return changed
}

// HasSeveralBuilds reports whether Adopt has found rows of another build since the last Reset.
func (t *Tx) HasSeveralBuilds() bool {
	_, mixed := t.get(mixedKey)
	return mixed
}

func (t *Tx) copyFolded(topic string, partition int32, next int64) {
	t.set(checkpointKey(spaceBuildFolded, topic, partition), binary.BigEndian.AppendUint64(nil, uint64(next)))
}
