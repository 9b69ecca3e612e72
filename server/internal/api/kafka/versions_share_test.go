package kafka_test

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func walkShareGroupHeartbeat(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(76)
	a.code("join without topics", a.shareHeartbeat(group, "m", 0).ErrorCode, invalidRequest)
	a.code("join without an id", a.shareHeartbeat(group, "", 0, name).ErrorCode, invalidRequest)
	a.code("join without a group", a.shareHeartbeat("", "m", 0, name).ErrorCode, invalidRequest)
	joined := a.shareHeartbeat(group, "m", 0, name, name+"-later")
	a.check("join", joined.ErrorCode == 0 && *joined.MemberID == "m" && joined.MemberEpoch > 0 && joined.HeartbeatIntervalMillis == 5000, joined)
	assigned := joined.Assignment.TopicPartitions
	a.check("partitions", len(assigned) == 1 && assigned[0].TopicID == a.topicID && slices.Equal(assigned[0].Partitions, []int32{0, 1}), assigned)
	a.expectStart(group, name, 10)
	again := a.shareHeartbeat(group, "m", joined.MemberEpoch)
	a.check("heartbeat", again.ErrorCode == 0 && again.MemberEpoch == joined.MemberEpoch && again.Assignment == nil, again)
	a.code("another epoch", a.shareHeartbeat(group, "m", 77).ErrorCode, 110)
	a.code("stranger", a.shareHeartbeat(group, "stranger", 1).ErrorCode, 25)

	a.topic(name + "-later")
	for _, what := range []string{"a new topic", "the same after a lost response"} {
		again = a.shareHeartbeat(group, "m", joined.MemberEpoch)
		a.check(what, again.ErrorCode == 0 && again.MemberEpoch > joined.MemberEpoch && len(again.Assignment.TopicPartitions) == 2, again)
	}
	none := a.shareHeartbeat(group, "m", again.MemberEpoch, []string{}...)
	a.check("no topics", none.ErrorCode == 0 && none.Assignment != nil && len(none.Assignment.TopicPartitions) == 0, none)
	left := a.shareHeartbeat(group, "m", -1)
	a.check("leave", left.ErrorCode == 0 && left.MemberEpoch == -1, left)
	a.code("after leaving", a.shareHeartbeat(group, "m", none.MemberEpoch).ErrorCode, 25)
}

func walkShareGroupDescribe(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(77)
	describe := func() kmsg.ShareGroupDescribeResponseGroup {
		in := &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{group}, IncludeAuthorizedOperations: true}
		return a.roundTrip(in).(*kmsg.ShareGroupDescribeResponse).Groups[0]
	}
	a.code("a group that is not there", describe().ErrorCode, groupNotFound)
	join := shareHeartbeatRequest(group, "m", 0, name)
	join.RackID = new("rack")
	epoch := a.roundTrip(join).(*kmsg.ShareGroupHeartbeatResponse).MemberEpoch
	a.code("heartbeat", a.shareHeartbeat(group, "m", epoch).ErrorCode, 0)
	g := describe()
	a.check("description", g.ErrorCode == 0 && g.GroupID == group && g.GroupState == "Stable" && g.Assignor == "simple" &&
		g.GroupEpoch == epoch && g.AuthorizedOperations == 328 && len(g.Members) == 1, g)
	m := g.Members[0]
	a.check("member", m.MemberID == "m" && m.MemberEpoch == epoch && m.RackID != nil && *m.RackID == "rack" && m.ClientID == "test" &&
		m.ClientHost == "/127.0.0.1" && slices.Equal(m.SubscribedTopicNames, []string{name}), m)
	t := m.Assignment.TopicPartitions[0]
	a.check("assignment", t.Topic == name && t.TopicID == a.topicID && slices.Equal(t.Partitions, []int32{0, 1}), t)
	a.code("leave", a.shareHeartbeat(group, "m", -1).ErrorCode, 0)
	g = describe()
	a.check("empty", g.GroupState == "Empty" && len(g.Members) == 0, g)
}

func walkShareFetch(a *apiTest) {
	w, name := a.shareWorker("walk-"+a.Name(), "m"), a.name(78)
	a.code("a group that is not there", shareFetchCode(w.fetch(w.fetchRequest(4))), 3)
	a.startQueue(w.group, name, 0)
	out := w.fetch(w.fetchRequest(4))
	a.check("lock time", out.AcquisitionLockTimeoutMillis == 30_000 && out.Topics[0].TopicID == a.topicID, out)
	if a.version == 1 {
		w.expectLocks(out, "0-9#1")
	} else {
		w.expectLocks(out, "0-3#1")
		w.take(100, "4-9#1")
		renew := w.fetchRequest(0, acks(0, 9, ackRenew))
		renew.IsRenewAck, renew.MinBytes, renew.MaxBytes = true, 0, 0
		w.expectLocks(w.fetch(renew), "")
	}
	a.code("renew without the flag", shareFetchCode(w.fetch(w.fetchRequest(0, acks(0, 9, ackRenew)))), invalidRequest)
	w.take(100, "8-9#2", acks(0, 7, ackAccept), acks(8, 9, ackRelease))
	a.expectStart(w.group, name, 8)

	missing := w.fetchRequest(1)
	missing.Topics[0].Partitions[0].Partition = 2
	a.code("a partition that is not there", shareFetchCode(w.fetch(missing)), 3)
	missing = w.fetchRequest(1)
	missing.Topics[0].TopicID = [16]byte{9}
	missing.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: a.topicID, Partitions: []int32{2}}}
	a.code("a topic that is not there", shareFetchCode(w.fetch(missing)), 100)
	w.epoch = -1
	w.take(100, "", acks(8, 9, ackAccept))
	a.expectStart(w.group, name, 10)
}

func walkShareAcknowledge(a *apiTest) {
	w, name := a.shareWorker("walk-"+a.Name(), "m"), a.name(79)
	a.startQueue(w.group, name, 0)
	a.code("epoch 0", w.acknowledge(acks(0, 0, ackAccept)), wrongShareEpoch)
	a.code("without a session", w.acknowledge(acks(0, 0, ackAccept)), noShareSession)
	w.epoch = 0
	w.take(100, "0-9#1")
	if renewed := w.renew(0, 9); a.version == 1 {
		a.code("renew", shareAcknowledgeCode(renewed), invalidRequest)
	} else {
		a.check("renew", shareAcknowledgeCode(renewed) == 0 && renewed.AcquisitionLockTimeoutMillis == 30_000, renewed)
	}
	a.code("accept", w.acknowledge(acks(0, 4, ackAccept)), 0)
	a.code("accept again", w.acknowledge(acks(0, 4, ackAccept)), invalidRecordState)
	a.expectStart(w.group, name, 5)
	w.epoch = -1
	a.code("close", w.acknowledge(acks(5, 6, ackReject)), 0)
	w.take(100, "7-9#2") // Any of them may have made the worker close.
}

func walkDescribeShareOffsets(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(90)
	describe := func(in *kmsg.DescribeShareGroupOffsetsRequest) []kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
		g := a.roundTrip(in).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0]
		a.check("describe", g.ErrorCode == 0 && g.GroupID == group, g)
		return g.Topics
	}
	a.check("a group that is not there", len(describe(describeShareOffsetsRequest(group))) == 0, group)
	a.startQueue(group, name, 4)
	all := describe(describeShareOffsetsRequest(group))
	a.check("all topics", len(all) == 1 && all[0].Topic == name && all[0].TopicID == a.topicID && len(all[0].Partitions) == 2, all)
	p := all[0].Partitions[0]
	a.check("offset and lag", p.ErrorCode == 0 && p.StartOffset == 4 && p.LeaderEpoch >= 0 && (a.version == 0 || p.Lag == 6), p)
	named := describe(describeShareOffsetsRequest(group, name, name+"-missing"))
	a.check("by name", len(named) == 2 && len(named[0].Partitions) == 1 && named[0].Partitions[0].StartOffset == 4, named)
	p = named[1].Partitions[0]
	a.check("a topic that is not there", p.ErrorCode == 0 && p.StartOffset == -1, p)
	none := describeShareOffsetsRequest(group)
	none.Groups[0].Topics = []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{}
	a.check("no topics", len(describe(none)) == 0, group)
}

func walkAlterShareOffsets(a *apiTest) {
	w, name := a.shareWorker("walk-"+a.Name(), "m"), a.name(91)
	out := a.roundTrip(alterShareOffsetsRequest(w.group, name, 0, 7)).(*kmsg.AlterShareGroupOffsetsResponse)
	a.check("alter", alterShareOffsetsCode(out) == 0 && out.Topics[0].Topic == name && out.Topics[0].TopicID == a.topicID, out)
	w.take(100, "7-9#1")
	a.startQueue(w.group, name, 2)
	a.code("a lock from before", w.acknowledge(acks(7, 9, ackAccept)), invalidRecordState)
	w.take(100, "2-9#1")
	a.startQueue(w.group, name, 1000)
	a.expectStart(w.group, name, 10)
	a.code("a topic that is not there", a.alterShareOffset(w.group, name+"-missing", 0, 0), 3)
	a.code("a partition that is not there", a.alterShareOffset(w.group, name, 2, 0), 3)
	a.code("a negative offset", a.alterShareOffset(w.group, name, 0, -2), 1)
	a.code("join", a.shareHeartbeat(w.group, "m", 0, name).ErrorCode, 0)
	a.code("a group with members", a.alterShareOffset(w.group, name, 0, 0), nonEmptyGroup)
	a.expectStart(w.group, name, 10)
}

func deleteShareOffsetsRequest(group, topic string) *kmsg.DeleteShareGroupOffsetsRequest {
	return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
}

func deleteShareOffsetsCode(out *kmsg.DeleteShareGroupOffsetsResponse) int16 {
	if out.ErrorCode != 0 {
		return out.ErrorCode
	}
	return out.Topics[0].ErrorCode
}

func walkDeleteShareOffsets(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(92)
	remove := func(topic string) int16 {
		return deleteShareOffsetsCode(a.roundTrip(deleteShareOffsetsRequest(group, topic)).(*kmsg.DeleteShareGroupOffsetsResponse))
	}
	a.code("a group that is not there", remove(name), groupNotFound)
	a.code("join", a.shareHeartbeat(group, "m", 0, name).ErrorCode, 0)
	a.code("a group with members", remove(name), nonEmptyGroup)
	a.code("leave", a.shareHeartbeat(group, "m", -1).ErrorCode, 0)
	a.code("a topic that is not there", remove(name+"-missing"), 3)
	a.expectStart(group, name, 10)
	a.code("delete", remove(name), 0)
	a.expectStart(group, name, -1)
	a.code("delete again", remove(name), 3)
}
