package server

import (
	"log/slog"
	"math"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
)

func TestLimitsFollowThoseOfTheProcess(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	if got := memoryLimit(fstest.MapFS{
		"proc/meminfo": {Data: []byte("MemTotal: 8 kB")}, "proc/self/cgroup": {Data: []byte("0::/")}, "sys/fs/cgroup/memory.max": {Data: []byte("1000")},
	}); got != 1000 {
		t.Errorf("in a control group of 1000 bytes: %d", got)
	}
	for files, want := range map[int]connectionLimits{
		256: {40, 40, 30, 24}, 1024: {160, 160, 120, 96}, 20_000: {11_860, 11_860, 8895, 7116},
		65536: {32_000, 16_000, 12_800, 32_512},
	} {
		if got := divideFiles(files); got != want {
			t.Errorf("%d files: %+v, want %+v", files, got, want)
		}
	}
	debug.SetMemoryLimit(128 << 20)
	if c, l := (Config{}).withDefaults(), divideFiles(65536); c.TailBytes != 16<<20 || c.ReadBytes != 16<<20 || c.IndexBytes != 8<<20 || l.subscribers != 1024 {
		t.Errorf("in 128 MiB: caches of %d, %d and %d bytes, and %+v", c.TailBytes, c.ReadBytes, c.IndexBytes, l)
	}
}

func TestLowFileLimitIsAWarning(t *testing.T) {
	for files, want := range map[int]bool{256: true, 1024: true, 4096: true, 20_000: false, 65536: false} {
		var warnings strings.Builder
		s := &Server{logger: slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))}
		s.connectionLimits(files)
		if strings.Contains(warnings.String(), "ulimit -n") != want {
			t.Errorf("with %d files, the warnings are %q", files, warnings.String())
		}
	}
}
