package command

import (
	"cmp"
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestListOffsetsWaitsForALeader(t *testing.T) {
	refused := &os.SyscallError{Syscall: "connect", Err: syscall.ECONNREFUSED}
	noLeader := &kadm.ShardErrors{Errs: []kadm.ShardError{{Err: kerr.LeaderNotAvailable}}}
	unknownBroker := &kadm.ShardErrors{Errs: []kadm.ShardError{{Err: errors.New("unknown broker"), Broker: kadm.BrokerDetail{NodeID: -1}}}}
	other := errors.New("other")
	for _, test := range []struct {
		name               string
		request, partition error // during the election
		election           time.Duration
		then, want         error
	}{
		{name: "the leader is dead", request: refused, election: time.Second},
		{name: "the metadata names no leader", request: noLeader, election: time.Second},
		{name: "the leader is no broker any more", request: unknownBroker, election: time.Second},
		{name: "the leader has stepped down", partition: kerr.NotLeaderForPartition, election: time.Second},
		{name: "another error follows", request: refused, election: time.Second, then: other, want: other},
		{name: "no leader comes", request: refused, election: time.Hour, want: refused},
		{name: "no election", partition: kerr.TopicAuthorizationFailed, election: time.Second, want: kerr.TopicAuthorizationFailed},
	} {
		bubble.Test(t, func(t *testing.T) {
			start := time.Now()
			offsets, err := ListOffsets(t.Context(), func(context.Context, ...string) (kadm.ListedOffsets, error) {
				if time.Since(start) < test.election {
					return kadm.ListedOffsets{"t": {0: {Err: test.partition}}}, test.request
				}
				return nil, test.then
			}, "t")
			if err := cmp.Or(err, offsets.Error()); !errors.Is(err, test.want) || time.Since(start) > ResponseTimeout+leaderRetryInterval {
				t.Errorf("%s: %v after %v, want %v", test.name, err, time.Since(start), test.want)
			}
		})
	}
}
