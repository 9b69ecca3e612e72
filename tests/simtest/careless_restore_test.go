package simtest

import (
	"log/slog"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestClientsOutliveARollback(t *testing.T) {
	needSynctests(t)
	for name, b := range map[string]rollback{
		"restore":                  {kept: 5, lost: 5},
		"restore after elections":  {kept: 1, lost: 1, restarts: 2, again: true},
		"restore of the same copy": {kept: 2, lost: 3, twice: true},
		"recovery":                 {kept: 3, lost: 2, recovers: true},
		"three recoveries":         {kept: 1, lost: 4, recovers: true, restarts: 1, twice: true, again: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				if err := b.check(t.Context(), slog.New(slog.DiscardHandler)); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
