package state

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestBuffersFitTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(128 << 20))
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before, rows := heap(), NewTable[string]("rows")
	d, err := Open(Config{Dir: t.TempDir()})
	for i := 0; i < 20_000 && err == nil; i++ {
		tx := d.Begin()
		rows.Put(tx, fmt.Sprintf("%1000d", i), fmt.Sprint(i))
		err = tx.Commit()
	}
	if err != nil {
		t.Fatal(err)
	}
	if grown, err := heap()-before, d.Close(); grown > 16<<20 || err != nil {
		t.Errorf("the database takes %d MiB, want at most an eighth of the limit: %v", grown>>20, err)
	}
}
