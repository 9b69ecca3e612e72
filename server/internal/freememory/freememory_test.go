package freememory

import (
	"fmt"
	"testing"
	"testing/fstest"
)

const gib int64 = 1 << 30

func TestSpare(t *testing.T) {
	type files = map[string]any
	const self, limits, v2, v1 = "proc/self/cgroup", "proc/self/limits", "sys/fs/cgroup/", "sys/fs/cgroup/memory/"
	for name, test := range map[string]struct {
		files files
		want  int64 // 0 for an error
	}{
		"machine":      {nil, 8 * gib},
		"no limit":     {files{self: "0::/a", v2 + "a/memory.max": "max"}, 8 * gib},
		"loose limit":  {files{self: "0::/", v2 + "memory.max": 19 * gib, v2 + "memory.current": gib}, 8 * gib},
		"parent":       {files{self: "0::/a/b", v2 + "a/b/memory.max": "max", v2 + "a/memory.max": 10 * gib, v2 + "a/memory.current": 7 * gib}, 2 * gib},
		"high":         {files{self: "0::/", v2 + "memory.max": 10 * gib, v2 + "memory.high": gib, v2 + "memory.current": gib}, -gib / 2},
		"page cache":   {files{self: "0::/", v2 + "memory.max": 2 * gib, v2 + "memory.current": 2 * gib, v2 + "memory.stat": "anon 1\ninactive_file 536870912\nactive_file 536870912"}, gib / 2},
		"version 1":    {files{self: "5:cpu:/\n4:memory:/docker/x\n0::/", v1 + "memory.limit_in_bytes": 2 * gib, v1 + "memory.usage_in_bytes": gib}, gib / 2},
		"no ulimit":    {files{limits: "Max address space  unlimited  unlimited  bytes"}, 8 * gib},
		"ulimit":       {files{limits: "Max address space  4294967296  unlimited  bytes", "proc/self/status": "VmSize:\t 2097152 kB"}, 3 * gib / 2},
		"no usage":     {files{self: "0::/", v2 + "memory.max": gib}, 0},
		"wrong limit":  {files{self: "0::/", v2 + "memory.max": "much"}, 0},
		"no available": {files{"proc/meminfo": "MemTotal: 1 kB"}, 0},
	} {
		root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:   20971520 kB\nMemAvailable:   10485760 kB\n")}}
		for file, content := range test.files {
			root[file] = &fstest.MapFile{Data: fmt.Appendln(nil, content)}
		}
		if got, err := Spare(root); got != test.want || (err != nil) != (test.want == 0) {
			t.Errorf("%s: %d, %v, want %d", name, got, err, test.want)
		}
	}
}

// Three caches that measure at the same moments leave the reserve alone, end up with equal shares
// although one came first, and shrink when another program takes the memory.
func TestCachesShareAMachine(t *testing.T) {
	held := [3]int64{5 * gib}
	for _, free := range []int64{15 * gib, 5 * gib, 0} {
		for range 50 {
			spare := free - held[0] - held[1] - held[2]
			for i := range held {
				held[i] = Share(spare, held[i])
			}
			if held[0]+held[1]+held[2] > free {
				t.Fatalf("the caches hold %d of %d bytes", held, free)
			}
		}
		for _, bytes := range held {
			if bytes < free/6 || bytes > free/4 {
				t.Errorf("the caches hold %d, want a fifth of %d each", held, free)
			}
		}
	}
}
