package streams

import (
	"testing"

	"github.com/stela-db/stela/log/record"
)

// A recovery can leave a stream without some of its versions.
func TestVersionFromSkipsLostEvents(t *testing.T) {
	group := &streamGroup{state: &streamState{lastVersion: 3, recent: []recentEvent{{offset: 5}, lostEvent, lostEvent, {offset: 9}}}}
	for offset, want := range map[record.Offset]int64{0: 0, 5: 0, 6: 3, 9: 3, 10: 4} {
		if got, err := new(Sequencer).versionFrom(1, group, offset); got != want || err != nil {
			t.Errorf("offset %d: version %d, error %v, want %d", offset, got, err, want)
		}
	}
}
