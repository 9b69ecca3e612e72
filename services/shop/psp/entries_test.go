package psp_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/shop/provider"
)

func TestEntriesSpanPages(t *testing.T) {
	c, stop := run(t, vfs.NewMem())
	defer stop()
	var want, got []string
	for n := range 1010 {
		// The last key of the first page is a prefix of the keys after it.
		key := fmt.Sprintf("%03d", min(n, 999)) + "&&&&&&&&&&"[:max(n-999, 0)]
		want = append(want, key)
		if _, err := c.Void(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Entries(t.Context(), func(e provider.Entry) { got = append(got, e.Key) }); err != nil || !slices.Equal(got, want) {
		t.Errorf("%d of %d entries, %v", len(got), len(want), err)
	}
}
