package keyfilter_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/stela-db/stela/internal/keyfilter"
)

func key(i int) []byte { return strconv.AppendInt(nil, int64(i), 10) }

// load returns a filter of 8 KiB that has loaded the keys below count from a scan with that result.
func load(count int, result error) *keyfilter.Filter {
	f := keyfilter.New(8 << 10)
	f.Load(func(add func([]byte) bool) error {
		for i := range count {
			if !add(key(i)) {
				break
			}
		}
		return result
	})
	f.Wait()
	return f
}

// excluded counts the keys from first up to end that the filter excludes.
func excluded(f *keyfilter.Filter, first, end int) (n int) {
	for i := first; i < end; i++ {
		if f.Excludes(key(i)) {
			n++
		}
	}
	return n
}

func TestFilterExcludesOnlyMissingKeys(t *testing.T) {
	f := load(1000, nil)
	for i := 1000; i < 2000; i++ {
		f.Add(key(i))
	}
	if n := excluded(f, 0, 2000); n > 0 {
		t.Errorf("%d stored keys are excluded", n)
	}
	if n := excluded(f, 2000, 3000); n < 950 {
		t.Errorf("only %d of 1000 missing keys are excluded", n)
	}
}

func TestIncompleteFilterExcludesNothing(t *testing.T) {
	for name, f := range map[string]*keyfilter.Filter{
		"not loaded":    keyfilter.New(8 << 10),
		"failed scan":   load(10, errors.New("unreadable")),
		"too many keys": load(600_000, nil),
	} {
		if n := excluded(f, -30_000, 30_000); n > 0 {
			t.Errorf("%s: %d keys are excluded", name, n)
		}
	}
}

func TestFilterGrows(t *testing.T) {
	f := load(50_000, nil)
	for i := 50_000; i < 200_000; i++ {
		f.Add(key(i))
	}
	if stored, missing := excluded(f, 0, 200_000), excluded(f, -10_000, 0); stored > 0 || missing < 9500 {
		t.Errorf("%d stored keys and %d of 10,000 missing ones are excluded", stored, missing)
	}
}
