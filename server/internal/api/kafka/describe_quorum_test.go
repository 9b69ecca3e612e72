package kafka_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
)

func quorumOf(t *testing.T, address string) (*kmsg.DescribeQuorumResponseTopicPartition, error) {
	t.Helper()
	in := kmsg.NewPtrDescribeQuorumRequest()
	in.SetVersion(2)
	in.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	conn := dialNode(t, address)
	defer conn.Close()
	out := roundTrip(t, conn, in).(*kmsg.DescribeQuorumResponse)
	if err := kerr.ErrorForCode(out.ErrorCode); err != nil {
		return nil, err
	}
	return &out.Topics[0].Partitions[0], nil
}

// TestQuorumShowsStoppedNode: the times of a node that is down stay behind, although an idle quorum gives it no lag. It is listed first,
// where Kafka's script finds it. A leader that was elected without it knows nothing about it.
func TestQuorumShowsStoppedNode(t *testing.T) {
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			addresses, servers := clusterOf(t, func(c *server.Config) { c.Timing.Heartbeat = 0 })
			var stopped int32
			waitFor(t, "three voters that have caught up", func() error {
				p, err := quorumOf(t, addresses[1])
				if err != nil {
					return err
				}
				for _, voter := range p.CurrentVoters {
					if len(p.CurrentVoters) != 3 || voter.LastCaughtUpTimestamp < 0 {
						return fmt.Errorf("quorum %+v", p)
					}
				}
				if stopped = p.LeaderID; role == "follower" {
					stopped = map[int32]int32{1: 3, 2: 3, 3: 2}[p.LeaderID] // not the first by its number
				}
				return nil
			})
			if err := servers[stopped].Close(); err != nil {
				t.Fatal(err)
			}
			delete(addresses, stopped)
			for _, address := range addresses {
				waitFor(t, "a node that is first and behind both others", func() error {
					p, err := quorumOf(t, address)
					if err != nil {
						return err
					}
					down := p.CurrentVoters[0]
					for _, up := range p.CurrentVoters[1:] {
						const second = 1000
						if down.ReplicaID != stopped || up.LastCaughtUpTimestamp < max(down.LastFetchTimestamp, down.LastCaughtUpTimestamp)+second {
							return fmt.Errorf("quorum %+v", p)
						}
					}
					if (down.LogEndOffset == -1) != (down.LastFetchTimestamp == -1) {
						t.Errorf("the offset and the time of the stopped node are not both known or both unknown: %+v", down)
					}
					return nil
				})
			}
		})
	}
}
