package kafka_test

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// clamp returns the version to use for another key: the current one, limited to the range of that key.
func (a *apiTest) clamp(least, most int16) int16 { return min(max(a.version, least), most) }

// join adds a member to a group, in as many steps as the version needs, and returns the response.
func (a *apiTest) join(group string) *kmsg.JoinGroupResponse {
	a.Helper()
	in := kmsg.NewPtrJoinGroupRequest()
	in.SetVersion(a.clamp(0, 9))
	in.Group, in.SessionTimeoutMillis, in.RebalanceTimeoutMillis, in.ProtocolType = group, 60_000, 60_000, "consumer"
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name, protocol.Metadata = "range", []byte("metadata")
	in.Protocols = append(in.Protocols, protocol)
	out := roundTrip(a, a.conn, in).(*kmsg.JoinGroupResponse)
	if in.Version >= 4 {
		a.code("first join", out.ErrorCode, 79)
		in.MemberID = out.MemberID
		out = roundTrip(a, a.conn, in).(*kmsg.JoinGroupResponse)
	}
	a.code("join", out.ErrorCode, 0)
	a.check("leader of itself", out.MemberID != "" && out.LeaderID == out.MemberID && out.Generation == 1 && len(out.Members) == 1 &&
		*out.Protocol == "range" && string(out.Members[0].ProtocolMetadata) == "metadata", out)
	return out
}

func (a *apiTest) sync(group string, joined *kmsg.JoinGroupResponse) {
	a.Helper()
	in := kmsg.NewPtrSyncGroupRequest()
	in.SetVersion(a.clamp(0, 5))
	in.Group, in.Generation, in.MemberID = group, joined.Generation, joined.MemberID
	in.ProtocolType, in.Protocol = new("consumer"), new("range")
	assignment := kmsg.NewSyncGroupRequestGroupAssignment()
	assignment.MemberID, assignment.MemberAssignment = joined.MemberID, []byte("assignment")
	in.GroupAssignment = append(in.GroupAssignment, assignment)
	out := roundTrip(a, a.conn, in).(*kmsg.SyncGroupResponse)
	a.code("sync", out.ErrorCode, 0)
	a.check("assignment", string(out.MemberAssignment) == "assignment", out)
	if in.Version >= 5 {
		in.Protocol = nil
		a.code("sync without a protocol", roundTrip(a, a.conn, in).(*kmsg.SyncGroupResponse).ErrorCode, 23)
		in.Protocol = new("range")
	}
	in.MemberID = "somebody"
	a.code("sync of a stranger", roundTrip(a, a.conn, in).(*kmsg.SyncGroupResponse).ErrorCode, 25)
	in.MemberID, in.Generation = joined.MemberID, 77
	a.code("sync of another generation", roundTrip(a, a.conn, in).(*kmsg.SyncGroupResponse).ErrorCode, 22)
}

func (a *apiTest) heartbeat(group, member string, generation int32) int16 {
	in := kmsg.NewPtrHeartbeatRequest()
	in.SetVersion(a.clamp(0, 4))
	in.Group, in.MemberID, in.Generation = group, member, generation
	return roundTrip(a, a.conn, in).(*kmsg.HeartbeatResponse).ErrorCode
}

func (a *apiTest) leave(group, member string) int16 {
	in := kmsg.NewPtrLeaveGroupRequest()
	in.SetVersion(a.clamp(0, 5))
	in.Group, in.MemberID = group, member
	m := kmsg.NewLeaveGroupRequestMember()
	m.MemberID = member
	in.Members = append(in.Members, m)
	out := roundTrip(a, a.conn, in).(*kmsg.LeaveGroupResponse)
	if in.Version >= 3 {
		a.code("leave", out.ErrorCode, 0)
		return out.Members[0].ErrorCode
	}
	return out.ErrorCode
}

// walkGroup tests keys 11 to 14 with one member.
func walkGroup(a *apiTest) {
	group := "walk-" + a.Name()
	joined := a.join(group)
	a.sync(group, joined)
	a.code("heartbeat", a.heartbeat(group, joined.MemberID, joined.Generation), 0)
	a.code("heartbeat of a stranger", a.heartbeat(group, "somebody", joined.Generation), 25)
	a.code("heartbeat of another generation", a.heartbeat(group, joined.MemberID, 77), 22)
	a.code("heartbeat in an unknown group", a.heartbeat(group+"-missing", joined.MemberID, 1), 25)
	a.code("a stranger leaves", a.leave(group, "somebody"), 25)
	a.code("leave", a.leave(group, joined.MemberID), 0)
	a.code("heartbeat after that", a.heartbeat(group, joined.MemberID, joined.Generation), 25)
	if a.version >= 5 {
		walkStatic(a, group+"-static")
	}
}

// walkStatic tests a static member whose process restarts.
func walkStatic(a *apiTest, group string) {
	const instance = "instance"
	join := func() *kmsg.JoinGroupResponse {
		in := kmsg.NewPtrJoinGroupRequest()
		in.SetVersion(a.clamp(0, 9))
		in.Group, in.SessionTimeoutMillis, in.RebalanceTimeoutMillis, in.ProtocolType, in.InstanceID = group, 60_000, 60_000, "consumer", new(instance)
		in.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte("metadata")}}
		out := roundTrip(a, a.conn, in).(*kmsg.JoinGroupResponse)
		a.code("join", out.ErrorCode, 0)
		a.check("an id that tells the instance", strings.HasPrefix(out.MemberID, instance+"-") && out.Generation == 1, out)
		return out
	}
	sync := func(member string, assignments ...kmsg.SyncGroupRequestGroupAssignment) *kmsg.SyncGroupResponse {
		in := kmsg.NewPtrSyncGroupRequest()
		in.SetVersion(a.clamp(0, 5))
		in.Group, in.Generation, in.MemberID, in.InstanceID = group, 1, member, new(instance)
		in.ProtocolType, in.Protocol, in.GroupAssignment = new("consumer"), new("range"), assignments
		return roundTrip(a, a.conn, in).(*kmsg.SyncGroupResponse)
	}
	heartbeat := func(member string) int16 {
		in := kmsg.NewPtrHeartbeatRequest()
		in.SetVersion(a.clamp(0, 4))
		in.Group, in.MemberID, in.Generation, in.InstanceID = group, member, 1, new(instance)
		return roundTrip(a, a.conn, in).(*kmsg.HeartbeatResponse).ErrorCode
	}
	first := join()
	a.check("its instance among the members", len(first.Members) == 1 && *first.Members[0].InstanceID == instance, first)
	synced := sync(first.MemberID, kmsg.SyncGroupRequestGroupAssignment{MemberID: first.MemberID, MemberAssignment: []byte("assignment")})
	a.code("sync", synced.ErrorCode, 0)
	second := join()
	if a.version >= 9 {
		a.check("the leader is told to skip the assignment", second.SkipAssignment && second.LeaderID == second.MemberID && len(second.Members) == 1, second)
	} else {
		a.check("an older client is not asked to assign", !second.SkipAssignment && second.LeaderID == first.MemberID && len(second.Members) == 0, second)
	}
	synced = sync(second.MemberID)
	a.check("its predecessor's assignment", synced.ErrorCode == 0 && string(synced.MemberAssignment) == "assignment", synced)
	a.code("heartbeat", heartbeat(second.MemberID), 0)
	a.code("heartbeat of the predecessor", heartbeat(first.MemberID), 82)
	a.code("sync of the predecessor", sync(first.MemberID).ErrorCode, 82)
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.SetVersion(a.clamp(0, 5))
	leave.Group, leave.Members = group, []kmsg.LeaveGroupRequestMember{{MemberID: first.MemberID, InstanceID: new(instance)}, {InstanceID: new(instance)}}
	left := roundTrip(a, a.conn, leave).(*kmsg.LeaveGroupResponse)
	a.check("its predecessor cannot leave, an administrator removes it", left.ErrorCode == 0 && len(left.Members) == 2 && left.Members[0].ErrorCode == 82 && left.Members[1].ErrorCode == 0, left)
	a.code("heartbeat after that", heartbeat(second.MemberID), 25)
}

func (a *apiTest) commitRequest(group, topic string, offset int64) *kmsg.OffsetCommitRequest {
	in := kmsg.NewPtrOffsetCommitRequest()
	in.SetVersion(a.clamp(2, 10))
	in.Group, in.Generation = group, -1
	for _, name := range []string{topic, topic + "-missing"} {
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic, t.TopicID = name, a.idOf(name, topic)
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset, p.LeaderEpoch, p.Metadata = 1, offset, -1, new("note")
		t.Partitions = append(t.Partitions, p)
		in.Topics = append(in.Topics, t)
	}
	return in
}

// idOf returns the id of the topic that the test has created, if this is its name, or else one that no topic has.
func (a *apiTest) idOf(name, existing string) [16]byte {
	if name == existing {
		return a.topicID
	}
	return [16]byte{1}
}

func walkOffsetCommit(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(8)
	out := a.roundTrip(a.commitRequest(group, name, 5)).(*kmsg.OffsetCommitResponse)
	a.code("commit", out.Topics[0].Partitions[0].ErrorCode, 0)
	unknown := int16(3)
	if a.version >= 10 {
		unknown = 100
		a.check("ids", out.Topics[0].TopicID == a.topicID && out.Topics[1].TopicID == [16]byte{1}, out)
	}
	a.code("a topic that is not there", out.Topics[1].Partitions[0].ErrorCode, unknown)
	in := a.commitRequest(group, name, 6)
	in.MemberID, in.Generation = "somebody", 3
	out = a.roundTrip(in).(*kmsg.OffsetCommitResponse)
	a.check("a stranger", out.Topics[0].Partitions[0].ErrorCode == 25 || out.Topics[0].Partitions[0].ErrorCode == 22, out)
	long := a.commitRequest(group, name, 6)
	long.Topics[0].Partitions[0].Metadata = new(string(make([]byte, 5000)))
	a.code("long metadata", a.roundTrip(long).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode, 12)
}

// fetched is an offset in any version of OffsetFetch.
type fetched struct {
	topic    string
	offset   int64
	code     int16
	metadata string
}

func (a *apiTest) fetchOffsets(group string, topics ...string) (out []fetched, code int16) {
	in := kmsg.NewPtrOffsetFetchRequest()
	in.SetVersion(a.clamp(1, 10))
	in.Group = group
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	for _, name := range topics {
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = name, []int32{1}
		in.Topics = append(in.Topics, t)
		gt := kmsg.NewOffsetFetchRequestGroupTopic()
		gt.Topic, gt.TopicID, gt.Partitions = name, a.idOf(name, topics[0]), []int32{1}
		g.Topics = append(g.Topics, gt)
	}
	in.Groups = append(in.Groups, g)
	response := roundTrip(a, a.conn, in).(*kmsg.OffsetFetchResponse)
	code = response.ErrorCode
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			out = append(out, fetched{t.Topic, p.Offset, p.ErrorCode, *p.Metadata})
		}
	}
	for _, g := range response.Groups {
		code = g.ErrorCode
		for _, t := range g.Topics {
			if t.TopicID == a.topicID {
				t.Topic = a.name(9)
			}
			for _, p := range t.Partitions {
				out = append(out, fetched{t.Topic, p.Offset, p.ErrorCode, *p.Metadata})
			}
		}
	}
	return out, code
}

func walkOffsetFetch(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(9)
	got, code := a.fetchOffsets(group, name)
	a.check("a group that is not there", code == 0 && len(got) == 1 && got[0].offset == -1 && got[0].code == 0, got)
	roundTrip(a, a.conn, a.commitRequest(group, name, 5))
	got, code = a.fetchOffsets(group, name, name+"-missing")
	a.check("offsets", code == 0 && len(got) == 2 && got[0] == fetched{name, 5, 0, "note"} && got[1].offset == -1 && (got[1].code == 0) == (a.version < 10), got)
	if a.version >= 2 {
		got, code = a.fetchOffsets(group)
		a.check("all offsets", code == 0 && len(got) == 1 && got[0] == fetched{name, 5, 0, "note"}, got)
	}
}

func walkFindCoordinator(a *apiTest) {
	in := kmsg.NewPtrFindCoordinatorRequest()
	in.CoordinatorKey, in.CoordinatorKeys = "group", []string{"group", "other"}
	out := a.roundTrip(in).(*kmsg.FindCoordinatorResponse)
	if a.version < 4 {
		a.check("this node", out.ErrorCode == 0 && out.NodeID == 1 && out.Host == "127.0.0.1" && out.Port > 0, out)
	} else {
		a.check("this node", len(out.Coordinators) == 2 && out.Coordinators[1].ErrorCode == 0 && out.Coordinators[1].NodeID == 1 && out.Coordinators[1].Key == "other", out)
	}
	if a.version >= 1 {
		in.CoordinatorType = 1
		out = a.roundTrip(in).(*kmsg.FindCoordinatorResponse)
		a.check("transactions", out.ErrorCode == 0 && (a.version >= 4 && out.Coordinators[0].NodeID == 1 || out.NodeID == 1), out)
	}
}

func walkDescribeGroups(a *apiTest) {
	group := "walk-" + a.Name()
	joined := a.join(group)
	a.sync(group, joined)
	in := kmsg.NewPtrDescribeGroupsRequest()
	in.Groups, in.IncludeAuthorizedOperations = []string{group, group + "-missing"}, true
	out := a.roundTrip(in).(*kmsg.DescribeGroupsResponse)
	g := out.Groups[0]
	a.check("stable", g.ErrorCode == 0 && g.State == "Stable" && g.Protocol == "range" && g.ProtocolType == "consumer" && len(g.Members) == 1, g)
	m := g.Members[0]
	a.check("its member", m.MemberID == joined.MemberID && m.ClientID == "test" && m.ClientHost == "/127.0.0.1" && string(m.MemberAssignment) == "assignment", m)
	a.check("operations", a.version < 3 || g.AuthorizedOperations == 328, g)
	missing, code := out.Groups[1], int16(0)
	if a.version >= 6 {
		code = 69
	}
	a.check("a group that is not there", missing.State == "Dead" && missing.ErrorCode == code && (missing.ErrorMessage != nil) == (code != 0), missing)
	a.code("leave", a.leave(group, joined.MemberID), 0)
}

func walkListGroups(a *apiTest) {
	group := "walk-" + a.Name()
	roundTrip(a, a.conn, a.commitRequest(group, a.name(16), 5))
	contains := func(in *kmsg.ListGroupsRequest) bool {
		out := a.roundTrip(in).(*kmsg.ListGroupsResponse)
		a.code("list", out.ErrorCode, 0)
		for _, g := range out.Groups {
			if g.Group == group && (a.version < 4 || g.GroupState == "Empty") && (a.version < 5 || g.GroupType == "classic") {
				return true
			}
		}
		return false
	}
	a.check("the group", contains(kmsg.NewPtrListGroupsRequest()), group)
	if a.version >= 4 {
		a.check("groups that are empty", contains(&kmsg.ListGroupsRequest{StatesFilter: []string{"Empty"}}), group)
		a.check("groups that are stable", !contains(&kmsg.ListGroupsRequest{StatesFilter: []string{"Stable"}}), group)
	}
	if a.version >= 5 {
		a.check("classic groups", contains(&kmsg.ListGroupsRequest{TypesFilter: []string{"Classic"}}), group)
		a.check("consumer groups", !contains(&kmsg.ListGroupsRequest{TypesFilter: []string{"consumer"}}), group)
	}
}

func walkDeleteGroups(a *apiTest) {
	group := "walk-" + a.Name()
	joined := a.join(group)
	in := kmsg.NewPtrDeleteGroupsRequest()
	in.Groups = []string{group, group + "-missing"}
	out := a.roundTrip(in).(*kmsg.DeleteGroupsResponse)
	a.code("a group with a member", out.Groups[0].ErrorCode, 68)
	a.code("a group that is not there", out.Groups[1].ErrorCode, 69)
	a.check("message", (out.Groups[1].ErrorMessage != nil) == (a.version >= 3), out.Groups[1])
	a.code("leave", a.leave(group, joined.MemberID), 0)
	a.code("delete", a.roundTrip(in).(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode, 0)
}

func walkOffsetDelete(a *apiTest) {
	group, name := "walk-"+a.Name(), a.name(47)
	roundTrip(a, a.conn, a.commitRequest(group, name, 5))
	in := kmsg.NewPtrOffsetDeleteRequest()
	in.Group = group
	for _, n := range []string{name, name + "-missing"} {
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic = n
		p := kmsg.NewOffsetDeleteRequestTopicPartition()
		p.Partition = 1
		t.Partitions = append(t.Partitions, p)
		in.Topics = append(in.Topics, t)
	}
	out := a.roundTrip(in).(*kmsg.OffsetDeleteResponse)
	a.code("delete", out.ErrorCode, 0)
	a.code("the offset", out.Topics[0].Partitions[0].ErrorCode, 0)
	a.code("of a topic that is not there", out.Topics[1].Partitions[0].ErrorCode, 3)
	got, _ := a.fetchOffsets(group, name)
	a.check("gone", len(got) == 1 && got[0].offset == -1, got)
	in.Group = group + "-missing"
	a.code("of a group that is not there", a.roundTrip(in).(*kmsg.OffsetDeleteResponse).ErrorCode, 69)
}
