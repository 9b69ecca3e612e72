package tier

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestOwnership(t *testing.T) {
	const interval = 30 * time.Second
	for _, test := range []struct {
		steps  string
		rights int // of trusted, marked, unshared and alone
		reason error
	}{
		{"", 0, errDoubted},
		{"trust", 1, errUnmarked},
		{"trust list list", 3, errWatching},
		{"trust list list list", 4, nil},
		{"trust list list list doubt", 0, errDoubted},
		{"trust list list list elect", 1, errUnmarked},
		{"trust list list list elect list", 3, errWatching},
		{"trust list list list outage", 1, errUnmarked},
		{"trust list list list outage list", 3, errWatching},
		{"trust list list list foreign", 2, errShared},
		{"trust list list list shared shared shared", 2, errShared},
		{"trust list list list foreign list list", 3, errWatching},
		{"trust shared list list list", 4, nil},
		{"trust list list list elsewhere", 4, nil},
	} {
		bubble.Test(t, func(t *testing.T) {
			o, generation := newOwnership(interval), uint64(1)
			for step := range strings.FieldsSeq(test.steps) {
				switch step {
				case "trust", "doubt":
					o.setTrusted(step == "trust")
				case "list", "shared":
					time.Sleep(interval)
					o.noteListing(1, generation, time.Now(), step == "shared")
				case "foreign":
					o.noteForeignMark(1, time.Now())
				case "elsewhere":
					o.noteForeignMark(2, time.Now())
				case "elect":
					generation++
				case "outage":
					time.Sleep(3 * interval)
				}
			}
			for i, err := range []error{o.checkTrusted(), o.checkMarked(1, generation), o.checkUnshared(1, generation), o.checkAlone(1, generation)} {
				if want := unless(i < test.rights, test.reason); !errors.Is(err, want) {
					t.Errorf("after %q, check %d returns %v, want %v", test.steps, i, err, want)
				}
			}
		})
	}
}
