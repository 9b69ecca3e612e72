package log

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/record"
)

// The loads follow each other on one log, so zeroing has to stop and to resume.
func TestZeroingFollowsTheLoad(t *testing.T) {
	config, _ := directConfig(vfs.NewMem())
	config.SegmentBytes = 4 << 20
	l := open(t, config)
	var last record.Index
	for _, load := range []struct {
		name        string
		groups      int
		sizes       []int
		least, most float64 // zeros for each byte of the log
	}{
		{"small groups between medium ones", 1000, []int{200, 16 << 10, 32 << 10}, 0, 0.15},
		{"lone small writes", 2000, []int{1000}, 0.8, 1.3},
		{"small groups between large ones", 100, []int{1 << 20, 200, 200, 200, 200, 200, 200, 200, 200, 200}, 0, 0.1},
	} {
		before := l.Stats()
		for i := range load.groups {
			last++
			appendAll(t, l.Shard(1), entry(last, 1, load.sizes[i%len(load.sizes)]))
		}
		after := l.Stats()
		if share := float64(after.BytesZeroed-before.BytesZeroed) / float64(after.BytesWritten-before.BytesWritten); share < load.least || share > load.most {
			t.Errorf("%s: %.2f zeros for each byte, want %.2f to %.2f", load.name, share, load.least, load.most)
		}
	}
}
