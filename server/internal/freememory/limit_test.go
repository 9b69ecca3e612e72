package freememory

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestLimit(t *testing.T) {
	for _, test := range []struct {
		membership, file, text string
		want                   int64
	}{
		{"0::/a/b", "a/b/memory.max", "1000", 1000},
		{"0::/a/b", "a/memory.high", "2000", 2000},
		{"4:memory:/docker/x", "memory/memory.limit_in_bytes", "3000", 3000},
		{"4:memory:/ecs/task/x", "memory/memory.stat", "cache 1\nhierarchical_memory_limit 4000\n", 4000},
		{"4:memory:/", "memory/memory.stat", "hierarchical_memory_limit 9223372036854771712", 8 << 10},
		{"0::/", "memory.max", "max", 8 << 10},
	} {
		root := fstest.MapFS{
			"proc/meminfo":               {Data: []byte("MemTotal: 8 kB\n")},
			"proc/self/cgroup":           {Data: []byte(test.membership)},
			"sys/fs/cgroup/" + test.file: {Data: []byte(test.text)},
		}
		if got := Limit(root); got != test.want {
			t.Errorf("%+v: got %d", test, got)
		}
	}
	if got := Limit(fstest.MapFS{}); got != math.MaxInt64 {
		t.Errorf("on another system: %d", got)
	}
}
