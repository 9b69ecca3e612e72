package kafka_test

import (
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func walkDescribeTopicPartitions(a *apiTest) {
	name := a.name(75)
	in := kmsg.NewPtrDescribeTopicPartitionsRequest()
	for _, topic := range []string{name, "no good name", name + "-missing", name} {
		in.Topics = append(in.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: topic})
	}
	out := a.roundTrip(in).(*kmsg.DescribeTopicPartitionsResponse)
	a.check("three topics, sorted", len(out.Topics) == 3 && out.NextCursor == nil && *out.Topics[0].Topic == "no good name", out)
	a.code("a name that cannot be", out.Topics[0].ErrorCode, 17)
	a.code("a topic that is not there", out.Topics[2].ErrorCode, 3)
	t := out.Topics[1]
	a.check("topic", t.ErrorCode == 0 && t.TopicID == a.topicID && t.AuthorizedOperations > 0 && len(t.Partitions) == 2, t)
	p := t.Partitions[1]
	a.check("partition", p.Partition == 1 && p.LeaderID == 1 && p.LeaderEpoch > 0 && slices.Equal(p.Replicas, []int32{1}) && slices.Equal(p.ISR, []int32{1}), p)
	a.check("not null", p.EligibleLeaderReplicas != nil && p.LastKnownELR != nil, p)

	// Page by page, one partition each.
	in.Topics, in.ResponsePartitionLimit = in.Topics[:3], 1
	var seen []int32
	for range 3 {
		out = a.roundTrip(in).(*kmsg.DescribeTopicPartitionsResponse)
		if i := slices.IndexFunc(out.Topics, func(t kmsg.DescribeTopicPartitionsResponseTopic) bool { return *t.Topic == name }); i >= 0 {
			seen = append(seen, out.Topics[i].Partitions[0].Partition)
		}
		if out.NextCursor == nil {
			break
		}
		in.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: out.NextCursor.Topic, Partition: out.NextCursor.Partition}
	}
	a.check("pages", slices.Equal(seen, []int32{0, 1}) && out.NextCursor == nil, seen)

	in.Cursor.Partition = -1
	a.code("a cursor without a partition", a.roundTrip(in).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].ErrorCode, 42)
	in.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "another"}
	a.code("a cursor at another topic", a.roundTrip(in).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].ErrorCode, 42)

	in.Topics, in.ResponsePartitionLimit = nil, 2000
	in.Cursor.Topic = name[:len(name)-1] // between two topics
	out = a.roundTrip(in).(*kmsg.DescribeTopicPartitionsResponse)
	a.check("all from the cursor on", len(out.Topics) > 0 && *out.Topics[0].Topic == name && len(out.Topics[0].Partitions) == 2, out)
}

func walkListConfigResources(a *apiTest) {
	in := kmsg.NewPtrListConfigResourcesRequest()
	list := func(types ...kmsg.ConfigResourceType) []string {
		in.ResourceTypes = nil
		for _, t := range types {
			in.ResourceTypes = append(in.ResourceTypes, int8(t))
		}
		out := a.roundTrip(in).(*kmsg.ListConfigResourcesResponse)
		a.code("list", out.ErrorCode, 0)
		var names []string
		for _, r := range out.ConfigResources {
			names = append(names, kmsg.ConfigResourceType(r.Type).String()+" "+r.Name)
		}
		return names
	}
	all := list()
	if a.version == 0 {
		a.check("client metrics", len(all) == 0, all)
		return
	}
	a.check("all", slices.Contains(all, "BROKER 1") && slices.Contains(all, "TOPIC "+a.name(74)), all)
	brokers := list(kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig)
	a.check("brokers", slices.Equal(brokers, []string{"BROKER 1"}), brokers)
	in.ResourceTypes = []int8{99}
	a.code("a type that is not there", a.roundTrip(in).(*kmsg.ListConfigResourcesResponse).ErrorCode, 35)
}

func walkDescribeLogDirs(a *apiTest) {
	name := a.name(35)
	in := kmsg.NewPtrDescribeLogDirsRequest()
	describe := func() kmsg.DescribeLogDirsResponseDir {
		out := a.roundTrip(in).(*kmsg.DescribeLogDirsResponse)
		a.check("one directory", out.ErrorCode == 0 && len(out.Dirs) == 1 && out.Dirs[0].ErrorCode == 0 && filepath.IsAbs(out.Dirs[0].Dir), out)
		return out.Dirs[0]
	}
	in.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: name, Partitions: []int32{0, 1, 1, 7}}, {Topic: "missing", Partitions: []int32{0}}}
	dir := describe()
	a.check("a file system in memory does not know its size", dir.TotalBytes == -1 && dir.UsableBytes == -1, dir)
	a.check("a topic with two partitions", len(dir.Topics) == 1 && dir.Topics[0].Topic == name && len(dir.Topics[0].Partitions) == 2, dir)
	size := dir.Topics[0].Partitions[0].Size
	a.check("sizes", size > 10 && dir.Topics[0].Partitions[1].Size == 0, dir.Topics)

	more := batch(a, 1000, "more")
	produced := roundTrip(a, a.conn, produceRequest(7, name, more)).(*kmsg.ProduceResponse)
	a.code("produce", produced.Topics[0].Partitions[0].ErrorCode, 0)
	dir = describe()
	a.check("larger by the batch", dir.Topics[0].Partitions[0].Size == size+int64(len(more)), dir.Topics)

	remove := kmsg.NewPtrDeleteRecordsRequest()
	remove.TimeoutMillis = 60_000
	remove.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 10}}}}
	a.code("delete records", roundTrip(a, a.conn, remove).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode, 0)
	in.Topics = nil
	for _, t := range describe().Topics {
		if t.Topic == name {
			a.check("all topics, without the deleted records", t.Partitions[0].Size == int64(len(more)), t)
			return
		}
	}
	a.Fatalf("version %d: the topic is missing", a.version)
}

func walkDescribeQuorum(a *apiTest) {
	in := kmsg.NewPtrDescribeQuorumRequest()
	ask := func(topic string, partition int32) *kmsg.DescribeQuorumResponse {
		in.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: topic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: partition}}}}
		return a.roundTrip(in).(*kmsg.DescribeQuorumResponse)
	}
	out := ask("__cluster_metadata", 0)
	a.check("answer", out.ErrorCode == 0 && len(out.Topics) == 1 && len(out.Topics[0].Partitions) == 1, out)
	p := out.Topics[0].Partitions[0]
	a.check("a quorum of one", p.ErrorCode == 0 && p.LeaderID == 1 && p.LeaderEpoch > 0 && p.HighWatermark > 1 && len(p.CurrentVoters) == 1 && len(p.Observers) == 0, p)
	voter := p.CurrentVoters[0]
	a.check("voter", voter.ReplicaID == 1 && voter.LogEndOffset >= p.HighWatermark && (voter.LastCaughtUpTimestamp > 0) == (a.version >= 1), voter)
	a.check("directory", (voter.ReplicaDirectoryID != [16]byte{}) == (a.version >= 2), voter)
	a.check("nodes", a.version < 2 || len(out.Nodes) == 1 && out.Nodes[0].Listeners[0].Host == "127.0.0.1" && out.Nodes[0].Listeners[0].Port > 0, out.Nodes)
	a.code("another partition", ask("__cluster_metadata", 1).Topics[0].Partitions[0].ErrorCode, 3)
	a.code("another topic", ask(a.name(55), 0).Topics[0].Partitions[0].ErrorCode, 3)
}

func walkElectLeaders(a *apiTest) {
	name := a.name(43)
	in := kmsg.NewPtrElectLeadersRequest()
	in.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: name, Partitions: []int32{1, 7, 1}}, {Topic: "missing", Partitions: []int32{0}}}
	for kind := range int8(2) {
		in.ElectionType = kind
		out := a.roundTrip(in).(*kmsg.ElectLeadersResponse)
		a.check("answer", out.ErrorCode == 0 && len(out.Topics) == 2 && len(out.Topics[0].Partitions) == 2, out)
		a.code("the only node leads already", out.Topics[0].Partitions[0].ErrorCode, 84)
		a.code("a partition that is not there", out.Topics[0].Partitions[1].ErrorCode, 3)
		a.code("a topic that is not there", out.Topics[1].Partitions[0].ErrorCode, 3)
	}
	if a.version >= 1 {
		in.ElectionType = 9
		out := a.roundTrip(in).(*kmsg.ElectLeadersResponse)
		a.check("another type", out.ErrorCode == 42 && out.Topics[0].Partitions[0].ErrorCode == 42, out)
	}
	in.ElectionType, in.Topics = 0, nil
	out := a.roundTrip(in).(*kmsg.ElectLeadersResponse)
	a.check("all need no election", out.ErrorCode == 0 && len(out.Topics) == 0, out)
}

func walkListReassignments(a *apiTest) {
	in := kmsg.NewPtrListPartitionReassignmentsRequest()
	for _, topics := range [][]kmsg.ListPartitionReassignmentsRequestTopic{nil, {{Topic: a.name(46), Partitions: []int32{0}}}} {
		in.Topics = topics
		out := a.roundTrip(in).(*kmsg.ListPartitionReassignmentsResponse)
		a.check("none is under way", out.ErrorCode == 0 && len(out.Topics) == 0, out)
	}
}

func walkAlterReassignments(a *apiTest) {
	name := a.name(45)
	in := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	in.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
			{Partition: 0, Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{1, 2}}, {Partition: 7, Replicas: []int32{1}},
		}},
		{Topic: name + "-missing", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}},
	}
	expect := func(codes ...int16) {
		a.Helper()
		out := a.roundTrip(in).(*kmsg.AlterPartitionAssignmentsResponse)
		a.check("answer", out.ErrorCode == 0 && len(out.Topics) == 2 && len(out.Topics[0].Partitions) == 3, out)
		for i, p := range slices.Concat(out.Topics[0].Partitions, out.Topics[1].Partitions) {
			a.check("partition", p.ErrorCode == codes[i] && (p.ErrorMessage != nil) == (codes[i] != 0), p)
		}
	}
	expect(0, 39, 3, 3)
	if a.version >= 1 {
		in.AllowReplicationFactorChange = false
		expect(0, 38, 3, 3)
	}
	in.Topics[0].Partitions[0].Replicas = nil
	in.AllowReplicationFactorChange = true
	expect(85, 39, 3, 3)
}

func walkAlterReplicaLogDirs(a *apiTest) {
	describe := kmsg.NewPtrDescribeLogDirsRequest()
	describe.SetVersion(4)
	own := roundTrip(a, a.conn, describe).(*kmsg.DescribeLogDirsResponse).Dirs[0].Dir
	in := kmsg.NewPtrAlterReplicaLogDirsRequest()
	for _, dir := range []string{own, "/elsewhere"} {
		in.Dirs = append(in.Dirs, kmsg.AlterReplicaLogDirsRequestDir{Dir: dir})
	}
	in.Dirs[0].Topics = []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: a.name(34), Partitions: []int32{0, 7}}}
	in.Dirs[1].Topics = []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: a.name(34), Partitions: []int32{1, 0}}}
	out := a.roundTrip(in).(*kmsg.AlterReplicaLogDirsResponse)
	a.check("one topic, three partitions", len(out.Topics) == 1 && len(out.Topics[0].Partitions) == 3, out)
	a.code("where it is", out.Topics[0].Partitions[0].ErrorCode, 0)
	a.code("a partition that is not there", out.Topics[0].Partitions[1].ErrorCode, 9)
	a.code("another directory", out.Topics[0].Partitions[2].ErrorCode, 57)
}
