package eventstore

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/server/internal/events/streams"
)

// TestRetryOfAnOlderLeaderIsCompared relies on the fake leader, which like those of 0.7 compares only ids.
func TestRetryOfAnOlderLeaderIsCompared(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		s := c.stores[follower]
		mustAppend(t, s, appendOf("k", streams.ExpectNone, "a"))
		if result := mustAppend(t, s, appendOf("k", streams.ExpectAny, "a")); !result.Duplicate {
			t.Errorf("result of the retry: %+v", result)
		}
		other := appendOf("k", streams.ExpectAny, "a")
		other.Events[0].Value = []byte("other")
		if _, err := s.Append(t.Context(), other); !errors.As(err, new(*streams.ReusedIDError)) {
			t.Errorf("with other data: %v", err)
		}
		other.Expected = streams.ExpectNone
		_, err := s.Append(t.Context(), other)
		if conflict, ok := errors.AsType[*streams.ConflictError](err); !ok || conflict.Actual != 0 || conflict.Key != nil {
			t.Errorf("with other data and an outdated version: %v", err)
		}
	})
}
