package election

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestRetry(t *testing.T) {
	ofShard := func(err error) error { return &kadm.ShardErrors{Errs: []kadm.ShardError{{Err: err}}} }
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for _, test := range []struct {
		err      error
		duration time.Duration
		want     error
	}{
		{ofShard(kerr.LeaderNotAvailable), time.Second, nil},
		{ofShard(refused), time.Second, nil},
		{kerr.NotLeaderForPartition, time.Second, nil},
		{kerr.OffsetNotAvailable, time.Second, nil},
		{kerr.NotLeaderForPartition, time.Minute, kerr.NotLeaderForPartition},
		{refused, time.Second, refused}, // no broker answers
		{kerr.UnknownTopicOrPartition, time.Second, kerr.UnknownTopicOrPartition},
	} {
		bubble.Test(t, func(t *testing.T) {
			end := time.Now().Add(test.duration)
			err := Wait{Timeout: 5 * time.Second, Interval: time.Second / 4}.Retry(t.Context(), func() error {
				if time.Now().Before(end) {
					return test.err
				}
				return nil
			})
			if !errors.Is(err, test.want) {
				t.Errorf("%v for %v: got %v, want %v", test.err, test.duration, err, test.want)
			}
		})
	}
}
