package erasure

import (
	"testing"

	"github.com/stela-db/stela/log/record"
)

func TestPurgedEverywhere(t *testing.T) {
	for name, c := range map[string]struct {
		first, second report
		want          record.Index
	}{
		"unchanged":                 {report{purged: 9}, report{purged: 9}, 9},
		"purged between the polls":  {report{purged: 5}, report{purged: 9}, 5},
		"copying from another node": {report{purged: 9}, report{}, 0},
		"copied and purged again":   {report{purged: 9}, report{purged: 9, token: 1}, 0},
	} {
		other := report{purged: 12, token: 3}
		if got := purgedEverywhere([]report{c.first, other}, []report{c.second, other}); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
