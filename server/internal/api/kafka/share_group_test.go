package kafka_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func (s *shareTest) commit(group string) int16 {
	s.Helper()
	in := commitOf(s.apiTest, "jobs").(*kmsg.OffsetCommitRequest)
	in.Version, in.Group = 8, group
	return commitCode(roundTrip(s, s.conn, in).(*kmsg.OffsetCommitResponse))
}

func (s *shareTest) consumerHeartbeat(group, member string, epoch int32) *kmsg.ConsumerGroupHeartbeatResponse {
	s.Helper()
	return roundTrip(s, s.conn, consumerHeartbeat(group, member, epoch, "jobs")).(*kmsg.ConsumerGroupHeartbeatResponse)
}

// expectGroups checks what ListGroups returns, written as name:type:protocol:state for each group.
func (s *shareTest) expectGroups(in *kmsg.ListGroupsRequest, want string) {
	s.Helper()
	in.Version = 5
	out := roundTrip(s, s.conn, in).(*kmsg.ListGroupsResponse)
	var groups []string
	for _, g := range out.Groups {
		groups = append(groups, strings.Join([]string{g.Group, g.GroupType, g.ProtocolType, g.GroupState}, ":"))
	}
	slices.Sort(groups)
	s.check("wanted "+want, out.ErrorCode == 0 && strings.Join(groups, " ") == want, groups)
}

func TestListTheShareGroupsOfTopics(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		for topics, want := range map[string]string{"absent,jobs,jobs": "workers:share:share:Empty", "absent": "", "": ""} {
			in := kmsg.NewPtrListGroupsRequest()
			in.UnknownTags.Set(record.TopicsTag, []byte(topics))
			s.expectGroups(in, want)
		}
	})
}

func TestShareGroupCannotTakeAConsumerGroupsName(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.code("commit", s.commit("offsets"), 0)
		s.code("join", s.consumerHeartbeat("members", "m", 0).ErrorCode, 0)
		for _, group := range []string{"offsets", "members"} {
			s.code("join "+group, s.shareHeartbeat(group, "m", 0, "jobs").ErrorCode, groupNotFound)
			s.code("continue in "+group, s.shareHeartbeat(group, "m", 3, "jobs").ErrorCode, groupNotFound)
			s.code("alter "+group, s.alterShareOffset(group, "jobs", 0, 0), groupNotFound)
			describe := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{group}}
			s.code("describe "+group, roundTrip(s, s.conn, describe).(*kmsg.ShareGroupDescribeResponse).Groups[0].ErrorCode, groupNotFound)
		}

		// The rejected heartbeats have left no member behind.
		s.code("delete", s.deleteGroup("offsets"), 0)
		s.startQueue("offsets", "jobs", 0)
	})
}

func TestConsumerGroupCannotTakeAShareGroupsName(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		join := &kmsg.JoinGroupRequest{
			Version: 3, Group: "workers", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
			ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}
		s.code("classic", roundTrip(s, s.conn, join).(*kmsg.JoinGroupResponse).ErrorCode, kerr.InconsistentGroupProtocol.Code)
		s.code("consumer", s.consumerHeartbeat("workers", "m", 0).ErrorCode, groupNotFound)
		s.code("commit", s.commit("workers"), groupNotFound)
		s.expectGroups(&kmsg.ListGroupsRequest{}, "workers:share:share:Empty")
		s.code("delete", s.deleteGroup("workers"), 0)
		s.code("commit after the deletion", s.commit("workers"), 0)
	})
}

func TestListAndDeleteShareGroups(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.code("commit", s.commit("readers"), 0)
		s.code("configs alone make no group", s.setGroupConfigs("busy", "share.heartbeat.interval.ms=500", "share.session.timeout.ms=2000"), 0)
		s.expectGroups(&kmsg.ListGroupsRequest{}, "readers:classic::Empty workers:share:share:Empty")
		joined := s.shareHeartbeat("busy", "m", 0, "jobs")
		s.check("join", joined.ErrorCode == 0 && joined.HeartbeatIntervalMillis == 500, joined)
		s.expectGroups(&kmsg.ListGroupsRequest{TypesFilter: []string{"Share"}}, "busy:share:share:Stable workers:share:share:Empty")
		s.expectGroups(&kmsg.ListGroupsRequest{TypesFilter: []string{"classic", "consumer"}}, "readers:classic::Empty")
		s.expectGroups(&kmsg.ListGroupsRequest{StatesFilter: []string{"stable"}}, "busy:share:share:Stable")
		s.code("delete a group with a member", s.deleteGroup("busy"), nonEmptyGroup)
		time.Sleep(2500 * time.Millisecond)
		s.code("delete after the member's session", s.deleteGroup("busy"), 0)
		s.code("delete again", s.deleteGroup("busy"), groupNotFound)

		// A group that is created again knows nothing of the earlier deliveries.
		w := s.worker("a")
		w.take(100, "0-9#1")
		w.take(100, "5-9#2", acks(0, 4, ackAccept), acks(5, 9, ackRelease))
		s.code("delete", s.deleteGroup("workers"), 0)
		s.expectGroups(&kmsg.ListGroupsRequest{}, "readers:classic::Empty")
		s.configure("share.auto.offset.reset=earliest")
		s.code("join", s.shareHeartbeat("workers", "a", 0, "jobs").ErrorCode, 0)
		w.take(100, "0-9#1")
	})
}

func TestShareGroupSize(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.code("the first", s.shareHeartbeat("workers", "a", 0, "jobs").ErrorCode, 0)
		s.code("one too many", s.shareHeartbeat("workers", "b", 0, "jobs").ErrorCode, kerr.GroupMaxSizeReached.Code)
		s.code("the first joins again", s.shareHeartbeat("workers", "a", 0, "jobs").ErrorCode, 0)
	}, func(c *server.Config) { c.BrokerConfigs[meta.KeyMaxShareGroupMembers] = "1" })
}

func TestGroupConfigs(t *testing.T) {
	const kind, lock, limit = kmsg.ConfigResourceTypeGroupConfig, "share.record.lock.duration.ms", "share.delivery.count.limit"
	runShareTest(t, func(s *shareTest) {
		expect := func(name, value string, source kmsg.ConfigSource) {
			s.Helper()
			c := s.described(kind, "new")[name]
			s.check(name+"="+value, c.Value != nil && *c.Value == value && c.Source == source && !c.ReadOnly, c)
		}
		listed := func() []kmsg.ListConfigResourcesResponseConfigResource {
			in := &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{int8(kind)}}
			return roundTrip(s, s.conn, in).(*kmsg.ListConfigResourcesResponse).ConfigResources
		}
		replace := func(validateOnly bool, configs ...kmsg.AlterConfigsRequestResourceConfig) {
			s.Helper()
			in := &kmsg.AlterConfigsRequest{Version: 2, ValidateOnly: validateOnly}
			in.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kind, ResourceName: "new", Configs: configs}}
			s.code("replace", roundTrip(s, s.conn, in).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode, 0)
		}
		expect(lock, "30000", kmsg.ConfigSourceDefaultConfig)
		expect(limit, "7", kmsg.ConfigSourceStaticBrokerConfig)
		expect("share.auto.offset.reset", "latest", kmsg.ConfigSourceDefaultConfig)
		s.check("no group has configs", len(listed()) == 0, listed())

		s.code("set", s.setGroupConfigs("new", lock+"=20000"), 0)
		expect(lock, "20000", kmsg.ConfigSourceGroupConfig)
		s.check("the group is listed", len(listed()) == 1 && listed()[0].Name == "new", listed())
		for _, wrong := range []string{
			"no.such.config=1", "retention.ms=1", limit + "=0", limit + "=many", "share.isolation.level=serializable",
			"share.auto.offset.reset=none", "share.auto.offset.reset=by_duration:1h", "share.heartbeat.interval.ms=45000",
			"consumer.session.timeout.ms=5000", "errors.deadletterqueue.topic.name=jobs",
		} {
			s.code(wrong, s.setGroupConfigs("new", lock+"=25000", wrong), kerr.InvalidConfig.Code)
		}
		s.code("no name", s.setGroupConfigs("", lock+"=25000"), invalidRequest)
		replace(true)
		expect(lock, "20000", kmsg.ConfigSourceGroupConfig)

		replace(false, kmsg.AlterConfigsRequestResourceConfig{Name: limit, Value: new("3")})
		expect(lock, "30000", kmsg.ConfigSourceDefaultConfig)
		expect(limit, "3", kmsg.ConfigSourceGroupConfig)
		remove := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind, ResourceName: "new",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: limit, Op: kmsg.IncrementalAlterConfigOpDelete}},
		}}}
		s.code("delete", roundTrip(s, s.conn, remove).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, 0)
		expect(limit, "7", kmsg.ConfigSourceStaticBrokerConfig)
		s.check("the group is no longer listed", len(listed()) == 0, listed())
	}, func(c *server.Config) { c.BrokerConfigs["group."+limit] = "7" })
}

func TestConsumerGroupUsesItsConfigs(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.code("set", s.setGroupConfigs("quick", "consumer.heartbeat.interval.ms=500", "consumer.session.timeout.ms=2000"), 0)
		quick, usual := s.consumerHeartbeat("quick", "m", 0), s.consumerHeartbeat("usual", "m", 0)
		s.check("its own interval", quick.ErrorCode == 0 && quick.HeartbeatIntervalMillis == 500, quick)
		s.check("the default interval", usual.ErrorCode == 0 && usual.HeartbeatIntervalMillis == 5000, usual)
		stable := &kmsg.ListGroupsRequest{StatesFilter: []string{"Stable"}}
		time.Sleep(1500 * time.Millisecond)
		s.expectGroups(stable, "quick:consumer:consumer:Stable usual:consumer:consumer:Stable")
		time.Sleep(time.Second)
		s.expectGroups(stable, "usual:consumer:consumer:Stable")
	})
}
