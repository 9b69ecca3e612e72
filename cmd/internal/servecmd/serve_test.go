package servecmd

import (
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/server"
)

func TestRecentCacheDefault(t *testing.T) {
	for name, test := range map[string]struct {
		flags serve
		want  int64
	}{
		"default":          {serve{directIO: true}, server.FreeMemory},
		"page cache":       {serve{}, 0},
		"sized tail":       {serve{directIO: true, tail: 1 << 20}, 0},
		"sized read cache": {serve{directIO: true, readCache: -1}, 0},
		"sized too":        {serve{tail: 1 << 20, recentCache: 1 << 30}, 1 << 30},
		"disabled":         {serve{directIO: true, recentCache: -1}, -1},
	} {
		if got := test.flags.recentBytes(); got != test.want {
			t.Errorf("%s: %d bytes, want %d", name, got, test.want)
		}
	}
}

// TestNoneIsNone checks that 0 on the command line means none and not the default.
func TestNoneIsNone(t *testing.T) {
	for size, want := range map[cli.ByteCount]int64{0: -1, -1: -1, 1 << 20: 1 << 20} {
		c := &serve{Globals: &cli.Globals{Terminal: &cli.Terminal{Err: io.Discard}}, node: 1, scrubRate: size, catchUp: size, segment: 64 << 20}
		c.diagnostics.level, c.diagnostics.format = "info", "text"
		config, err := c.config()
		if err != nil || config.ScrubBytes != want || config.CatchUpBytes != want {
			t.Errorf("%d became %d and %d, %v", size, config.ScrubBytes, config.CatchUpBytes, err)
		}
	}
}

func TestUnreadableLockIsNotAnotherProcess(t *testing.T) {
	for cause, want := range map[syscall.Errno]string{syscall.EAGAIN: "stop the other process", syscall.EACCES: "check the owner"} {
		err := fmt.Errorf("data directory d is in use by another process, or cannot be locked: %w", &os.PathError{Op: "open", Path: "d/LOCK", Err: cause})
		var report strings.Builder
		if cli.Report(&report, nil, ExplainServe(err)); !strings.Contains(report.String(), want) {
			t.Errorf("after %q, the report is %q", cause, &report)
		}
	}
}
