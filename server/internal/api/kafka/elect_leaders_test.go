package kafka_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
)

// TestPreferredLeaders: a node that returns leads its partitions again once somebody asks for an election, and any node takes the
// request.
func TestPreferredLeaders(t *testing.T) {
	ctx := produceTimeout(t)
	var returning server.Config
	addresses, servers := clusterOf(t, func(c *server.Config) {
		c.Timing.Heartbeat, c.DataShards = 0, 3
		if c.Node == 2 {
			returning = *c
		}
	})
	const partitions = 12
	if _, err := kadm.NewClient(client(t, addresses[1])).CreateTopic(ctx, partitions, -1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	// led returns how many partitions each node leads, and an error if the preferred leader of one does not lead it.
	led := func() (map[int32]int, error) {
		in := kmsg.NewPtrMetadataRequest()
		in.SetVersion(12)
		in.Topics = []kmsg.MetadataRequestTopic{{Topic: new("t")}}
		leaders := map[int32]int{}
		var err error
		for _, p := range roundTrip(t, dialNode(t, addresses[1]), in).(*kmsg.MetadataResponse).Topics[0].Partitions {
			if leaders[p.Leader]++; p.Leader != p.Replicas[0] {
				err = fmt.Errorf("partition %d is led by node %d of %v", p.Partition, p.Leader, p.Replicas)
			}
		}
		return leaders, err
	}
	waitFor(t, "preferred leaders of a new cluster", func() error {
		leaders, err := led()
		if err == nil && len(leaders) != 3 {
			err = fmt.Errorf("led by %v", leaders)
		}
		return err
	})
	elect := func(node int32) map[int16]int {
		t.Helper()
		in := kmsg.NewPtrElectLeadersRequest()
		in.SetVersion(2)
		topic := kmsg.NewElectLeadersRequestTopic()
		topic.Topic = "t"
		for i := range int32(partitions) {
			topic.Partitions = append(topic.Partitions, i)
		}
		in.Topics = append(in.Topics, topic)
		codes := map[int16]int{}
		for _, p := range roundTrip(t, dialNode(t, addresses[node]), in).(*kmsg.ElectLeadersResponse).Topics[0].Partitions {
			codes[p.ErrorCode]++
		}
		return codes
	}
	if codes := elect(1); codes[84] != partitions {
		t.Errorf("elections of leaders that lead already: codes %v", codes)
	}

	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "other leaders", func() error {
		if leaders, _ := led(); leaders[2] > 0 || leaders[-1] > 0 {
			return fmt.Errorf("led by %v", leaders)
		}
		return nil
	})
	const unavailable = 80
	if codes := elect(3); codes[unavailable] == 0 || codes[unavailable]+codes[84] != partitions {
		t.Errorf("elections of a node that is down: codes %v", codes)
	}
	for _, node := range []int32{1, 3} {
		if p, err := quorumOf(t, addresses[node]); err != nil || len(p.CurrentVoters) != 3 || p.LeaderID == 2 || p.LeaderID < 1 {
			t.Errorf("node %d tells of the quorum %+v, %v", node, p, err)
		}
	}

	s, err := server.New(returning)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	waitFor(t, "node 2", s.Ready)
	total := map[int16]int{}
	waitFor(t, "elections", func() error { // the other nodes may see it a moment later
		codes := elect(1)
		total[0] += codes[0]
		if codes[0]+codes[84] != partitions {
			return fmt.Errorf("codes %v", codes)
		}
		return nil
	})
	if leaders, err := led(); err != nil || leaders[2] == 0 || total[0] == 0 {
		t.Errorf("after the election: %v, led by %v", err, leaders)
	}
}
