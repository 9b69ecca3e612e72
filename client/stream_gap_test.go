package client_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A stream lacks versions after a loss was accepted.
func TestAllOfStreamWithGap(t *testing.T) {
	stored := []int64{0, 2}
	c := open(t, newFakeServer(t, func(w http.ResponseWriter, r *http.Request) {
		from, _ := strconv.ParseInt(r.URL.Query().Get("from"), 10, 64)
		var events []string
		for _, version := range stored {
			if version >= from {
				events = append(events, fmt.Sprintf(`{"id":"i","sequence":"%d"}`, version))
			}
		}
		w.Header().Set("Stream-Version", "2")
		fmt.Fprintf(w, "[%s]", strings.Join(events, ","))
	}))
	events, err := c.Stream("t", "k").All(t.Context())
	var got []int64
	for _, e := range events {
		got = append(got, e.Version)
	}
	if err != nil || !slices.Equal(got, stored) {
		t.Errorf("versions %v, want %v: %v", got, stored, err)
	}
}
