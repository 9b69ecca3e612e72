package kafka_test

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// A redirectTest has a consumer that the leader has sent to a follower.
type redirectTest struct {
	*testing.T

	cluster          *testcluster.Virtual
	far, near        *sessionTest
	leader, follower int32
	epoch            int32 // that the consumer knows
}

func (r *redirectTest) want(s *sessionTest, err error, replica int32) {
	r.Helper()
	in := s.fetchRequest("t", 0)
	in.Version, in.Rack, in.MaxWaitMillis = 11, s.rack, 0
	in.Topics[0].Partitions[0].CurrentLeaderEpoch = r.epoch
	got := roundTrip(r, s.conn, in).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if gotErr := kerr.ErrorForCode(got.ErrorCode); !errors.Is(gotErr, err) || got.PreferredReadReplica != replica {
		r.Errorf("got replica %d and error %v, want %d and %v", got.PreferredReadReplica, gotErr, replica, err)
	}
}

func (r *redirectTest) partition() kmsg.MetadataResponseTopicPartition {
	return roundTrip(r, r.near.conn, &kmsg.MetadataRequest{Version: 12}).(*kmsg.MetadataResponse).Topics[0].Partitions[0]
}

func (r *redirectTest) drain(node int32) {
	r.Helper()
	web, _ := r.cluster.ClientConfig().HTTPClient()
	defer web.CloseIdleConnections()
	request, _ := http.NewRequestWithContext(r.Context(), http.MethodPut, fmt.Sprintf("http://%s/v1/cluster/nodes/%d/drain", r.cluster.HTTP(1), node), nil)
	response, err := web.Do(request)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		r.Fatal(response, err)
	}
	response.Body.Close()
	passVirtualTime(3 * time.Second)
}

func TestRedirects(t *testing.T) {
	notLeader := kerr.NotLeaderForPartition
	for name, test := range map[string]func(*redirectTest){
		"an election": func(r *redirectTest) {
			r.drain(r.follower) // It must not win.
			r.drain(r.leader)
			r.want(r.near, nil, 6-r.leader-r.follower)
			r.want(r.far, notLeader, 6-r.leader-r.follower)
			r.want(r.far, nil, 6-r.leader-r.follower)
		},
		"a drained follower": func(r *redirectTest) {
			r.drain(r.follower)
			r.want(r.near, nil, r.leader)
			r.want(r.far, nil, -1)
			r.epoch = r.partition().LeaderEpoch
			r.want(r.near, notLeader, r.leader)
			r.want(r.near, nil, r.leader)
		},
		"a restarted follower": func(r *redirectTest) {
			var stopping sync.WaitGroup
			stopping.Go(func() { r.cluster.Stop(int(r.follower)) })
			passVirtualTime(1500 * time.Millisecond)
			r.want(r.near, nil, r.leader)
			r.want(r.far, nil, -1)
			stopping.Wait()
			r.cluster.StartAll()
			passVirtualTime(3 * time.Second)
			r.want(r.far, notLeader, r.follower)
			r.want(r.far, nil, r.follower)
			r.want(r.far, nil, r.follower)
		},
		"a lost leader": func(r *redirectTest) {
			r.cluster.Isolate(int(r.follower))
			passVirtualTime(10 * time.Second)
			r.want(r.near, notLeader, r.leader)
			r.want(r.near, notLeader, r.leader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := &redirectTest{T: t, epoch: -1}
				r.cluster, r.far, r.near, r.leader, r.follower = sessionsInRack(t, 11)
				r.want(r.far, nil, -1)
				passVirtualTime(2 * time.Second)
				r.want(r.far, nil, r.follower)
				r.want(r.near, nil, -1)
				test(r)
			})
		})
	}
}
