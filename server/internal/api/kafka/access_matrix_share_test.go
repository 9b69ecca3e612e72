package kafka_test

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

// shareRules adds the rules of requests about share groups.
func shareRules(rules map[int16][]accessRule) map[int16][]accessRule {
	// The session takes no records, so an acknowledgement that is allowed finds no lock.
	openSession := func(a *apiTest, name string) kmsg.Request { return a.shareWorker(name, "m").fetchRequest(0) }
	inSession := func(a *apiTest, name string) *shareWorker {
		return &shareWorker{apiTest: a, group: name, member: "m", epoch: 1}
	}
	rules[16] = append(rules[16], accessRule{
		name: "the queues of a topic", from: 3, prepare: withQueue,
		request: func(_ *apiTest, name string) kmsg.Request {
			in := kmsg.NewPtrListGroupsRequest()
			in.UnknownTags.Set(record.TopicsTag, []byte(name))
			return in
		},
		needs: allOf(permission{access.Describe, access.Group, hidden}, permission{access.Describe, access.Topic, hidden}),
		code: codeOf(func(out *kmsg.ListGroupsResponse) int16 {
			isQueue := func(g kmsg.ListGroupsResponseGroup) bool { return g.ProtocolType == "share" }
			return firstError(out.ErrorCode, hiddenUnless(slices.ContainsFunc(out.Groups, isQueue)))
		}),
	})
	rules[76] = []accessRule{{
		prepare: withShareMember,
		request: func(_ *apiTest, name string) kmsg.Request { return shareHeartbeatRequest(name, "m", 0, name) },
		needs:   allOf(readGroup, describeTopic),
		code:    codeOf(func(out *kmsg.ShareGroupHeartbeatResponse) int16 { return out.ErrorCode }),
	}}
	describe := func(_ *apiTest, name string) kmsg.Request {
		return &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{name}}
	}
	described := codeOf(func(out *kmsg.ShareGroupDescribeResponse) int16 { return out.Groups[0].ErrorCode })
	rules[77] = []accessRule{
		{name: "empty", prepare: withQueue, request: describe, needs: allOf(describeGroup), code: described},
		{name: "with a member", prepare: withShareMember, request: describe, needs: allOf(describeGroup, describeTopic), code: described},
	}
	rules[78] = []accessRule{
		{
			name: "records", prepare: withQueue, needs: allOf(readGroup, readTopic),
			request: func(a *apiTest, name string) kmsg.Request { return a.shareWorker(name, "m").fetchRequest(100) },
			code: codeOf(func(out *kmsg.ShareFetchResponse) int16 {
				if len(sharedPartition(out).Records) > 0 {
					return 0
				}
				return firstError(shareFetchCode(out), hidden)
			}),
		},
		{
			name: "acknowledgements", prepare: withQueue, before: openSession,
			request: func(a *apiTest, name string) kmsg.Request {
				return inSession(a, name).fetchRequest(0, acks(0, 0, ackAccept))
			},
			needs: allOf(readGroup, readTopic), passes: []int16{invalidRecordState}, code: codeOf(shareFetchCode),
		},
		{
			name: "a partition that is not there", prepare: withQueue,
			request: func(a *apiTest, name string) kmsg.Request {
				in := a.shareWorker(name, "m").fetchRequest(100)
				in.Topics[0].Partitions[0].Partition = 2
				return in
			},
			needs: allOf(readGroup, readTopic), passes: []int16{3}, code: codeOf(shareFetchCode),
		},
	}
	rules[79] = []accessRule{{
		prepare: withQueue, before: openSession,
		request: func(a *apiTest, name string) kmsg.Request {
			return inSession(a, name).acknowledgeRequest(acks(0, 0, ackAccept))
		},
		needs: allOf(readGroup, readTopic), passes: []int16{invalidRecordState}, code: codeOf(shareAcknowledgeCode),
	}}
	offsets := codeOf(func(out *kmsg.DescribeShareGroupOffsetsResponse) int16 {
		g := &out.Groups[0]
		return firstError(g.ErrorCode, hiddenOr(g.Topics, func(t *kmsg.DescribeShareGroupOffsetsResponseGroupTopic) int16 {
			if t.Partitions[0].StartOffset >= 0 {
				return 0
			}
			return firstError(t.Partitions[0].ErrorCode, hidden)
		}))
	})
	rules[90] = []accessRule{
		{
			name: "by name", prepare: withQueue, needs: allOf(describeGroup, describeTopic), code: offsets,
			request: func(_ *apiTest, name string) kmsg.Request { return describeShareOffsetsRequest(name, name) },
		},
		{
			name: "all topics", prepare: withQueue, needs: allOf(describeGroup, permission{access.Describe, access.Topic, hidden}), code: offsets,
			request: func(_ *apiTest, name string) kmsg.Request { return describeShareOffsetsRequest(name) },
		},
	}
	rules[91] = []accessRule{{
		prepare: withQueue, needs: allOf(readGroup, readTopic), code: codeOf(alterShareOffsetsCode),
		request: func(_ *apiTest, name string) kmsg.Request { return alterShareOffsetsRequest(name, name, 0, 5) },
	}}
	rules[92] = []accessRule{{
		prepare: withQueue, needs: allOf(deleteGroup, readTopic), code: codeOf(deleteShareOffsetsCode),
		request: func(_ *apiTest, name string) kmsg.Request { return deleteShareOffsetsRequest(name, name) },
	}}
	return rules
}

// withQueue replaces the group of this name by a share group that has all of the topic before it.
func withQueue(a *apiTest, name string) {
	a.code("delete the group", a.deleteGroup(name), 0)
	a.startQueue(name, name, 0)
}

// withShareMember is withQueue for a group with one member.
func withShareMember(a *apiTest, name string) {
	a.code("leave", a.shareHeartbeat(name, "m", -1).ErrorCode, 0)
	withQueue(a, name)
	a.code("join", a.shareHeartbeat(name, "m", 0, name).ErrorCode, 0)
}
