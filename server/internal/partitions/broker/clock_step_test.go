package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// A stream as of a moment is a prefix of the stream, even if its events' times are out of order.
func TestReadUntilLeavesNoGapAfterClockStep(t *testing.T) {
	for _, seconds := range [][]int64{{0, 20, 5, 30}, {20, 0, 1, 30}, {0, 1, 20, 21, 2, 3, 22, 4, 30}} {
		t.Run(fmt.Sprint(seconds), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var skew clocks
				c := newTestCluster(t, 1, skew.tune)
				c.create("es", 1, "eventstore.enable", "true")
				store, until := c.leader("es", 0).Streams(), time.Now().Add(10*time.Second)
				for i, ahead := range seconds {
					skew[1].Store(ahead * int64(time.Second))
					request := &eventstore.AppendRequest{Topic: "es", Key: []byte("k"), Expected: Expected(i - 1), Events: []eventstore.Event{event("/a", fmt.Sprint(i))}}
					if _, err := store.Append(t.Context(), request); err != nil {
						t.Fatal(err)
					}
				}
				read := func(from int64, backward bool) (versions []int64) {
					slice, err := store.Read(t.Context(), &eventstore.ReadRequest{
						Topic: "es", Key: []byte("k"), From: from, Backward: backward, Limit: 100, Until: until, MinVersion: -1,
					})
					if err != nil {
						t.Fatal(err)
					}
					for _, e := range slice.Events {
						versions = append(versions, e.Version)
					}
					return versions
				}
				forward, backward := read(0, false), read(-1, true)
				slices.Reverse(backward)
				if n := len(forward); n == len(seconds) || n > 0 && forward[n-1] != int64(n-1) || !slices.Equal(forward, backward) {
					t.Errorf("versions %v, and read backward %v", forward, backward)
				}
			})
		})
	}
}
