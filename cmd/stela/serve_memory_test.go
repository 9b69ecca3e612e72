package main

import (
	"testing"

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
