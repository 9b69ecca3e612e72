package server

import (
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"
)

// Go's memory limit makes defaults smaller, never larger, and what was set stays.
func TestMemoryLimit(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
	for _, test := range []struct {
		limit, tail, read, frames int64
	}{
		{math.MaxInt64, 32 << 20, 128 << 20, 32 << 20},
		{8 << 30, 32 << 20, 128 << 20, 32 << 20},
		{384 << 20, 32 << 20, 48 << 20, 24 << 20},
		{128 << 20, 16 << 20, 16 << 20, 8 << 20},
		{4 << 20, 1 << 20, 1 << 20, 1 << 20},
	} {
		debug.SetMemoryLimit(test.limit)
		c := Config{}.withDefaults()
		if c.TailBytes != test.tail || c.ReadBytes != test.read || pooledBufferBytes() != test.frames {
			t.Errorf("limit %d: tail %d, read %d, frames %d, wanted %d, %d and %d", test.limit,
				c.TailBytes, c.ReadBytes, pooledBufferBytes(), test.tail, test.read, test.frames)
		}
		if err := c.Validate(); err != nil {
			t.Errorf("limit %d: %v", test.limit, err)
		}
		c = Config{TailBytes: 200 << 20, ReadBytes: -1}.withDefaults()
		if c.TailBytes != 200<<20 || c.ReadBytes != -1 {
			t.Errorf("limit %d: what was set became %d and %d", test.limit, c.TailBytes, c.ReadBytes)
		}
	}
}

func TestSpareLimit(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
	machine := func(available string) fstest.MapFS {
		return fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal: 10485760 kB\nMemAvailable: " + available + " kB\n")}}
	}
	for name, test := range map[string]struct {
		root                      fstest.MapFS
		configured, goLimit, want int64
	}{
		"free memory":            {machine("10485760"), FreeMemory, math.MaxInt64, 1 << 30},
		"Go's limit":             {machine("10485760"), FreeMemory, 1 << 30, 128 << 20},
		"configured":             {machine("10485760"), 256 << 20, 1 << 30, 256 << 20},
		"pressure":               {machine("1000"), 256 << 20, math.MaxInt64, 0},
		"unknown":                {nil, FreeMemory, math.MaxInt64, 0},
		"unknown and configured": {nil, 256 << 20, math.MaxInt64, 256 << 20},
	} {
		debug.SetMemoryLimit(test.goLimit)
		if got := (Config{RecentBytes: test.configured, System: test.root}).withDefaults().spareLimit()(0); got != test.want {
			t.Errorf("%s: %d bytes, want %d", name, got, test.want)
		}
	}
	if (Config{System: machine("10485760")}).withDefaults().spareLimit() != nil {
		t.Error("an embedded node has a recent cache by default")
	}
	if (Config{RecentBytes: 1 << 20}).Validate() == nil {
		t.Error("a cache that can hold nothing is accepted")
	}
}
