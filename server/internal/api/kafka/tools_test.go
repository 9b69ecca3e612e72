package kafka_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Tools that copy ACLs fail as a whole if one is rejected, so whatever Kafka stores is stored.
func TestACLsThatMatchNothingAreStored(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 3}
	for i, c := range []struct {
		resource  kmsg.ACLResourceType
		pattern   kmsg.ACLResourcePatternType
		operation kmsg.ACLOperation
		host      string
		code      int16
	}{
		{kmsg.ACLResourceTypeGroup, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationWrite, "*", 0},
		{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationIdempotentWrite, "*", 0},
		{kmsg.ACLResourceTypeTransactionalId, kmsg.ACLResourcePatternTypePrefixed, kmsg.ACLOperationRead, "*", 0},
		{kmsg.ACLResourceTypeCluster, kmsg.ACLResourcePatternTypePrefixed, kmsg.ACLOperationAlter, "*", 0},
		{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationRead, "app.example.com", 0},
		{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationRead, "10.0.0.0/8", kerr.InvalidRequest.Code},
		{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationAny, "*", kerr.InvalidRequest.Code},
	} {
		principal := fmt.Sprint("User:", i)
		create := kmsg.NewPtrCreateACLsRequest()
		create.Creations = []kmsg.CreateACLsRequestCreation{{
			ResourceType: c.resource, ResourceName: "kafka-cluster", ResourcePatternType: c.pattern,
			Principal: principal, Host: c.host, Operation: c.operation, PermissionType: kmsg.ACLPermissionTypeAllow,
		}}
		code := a.roundTrip(create).(*kmsg.CreateACLsResponse).Results[0].ErrorCode
		describe := kmsg.NewPtrDescribeACLsRequest()
		describe.ResourceType, describe.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
		describe.Principal, describe.Operation, describe.PermissionType = &principal, c.operation, kmsg.ACLPermissionTypeAny
		found := a.roundTrip(describe).(*kmsg.DescribeACLsResponse).Resources
		if code != c.code || (len(found) == 1) != (c.code == 0) {
			t.Errorf("%+v: code %d, stored %+v", c, code, found)
		}
	}
}

// An empty cleanup.policy removes nothing by itself, but its records can be deleted on request.
func TestTopicWithoutCleanupPolicy(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t))}
	a.code("create", a.created("kept", map[string]string{"cleanup.policy": ""}).ErrorCode, 0)
	a.code("produce", roundTrip(t, a.conn, produceRequest(9, "kept", batch(t, 1000, "x"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, 0)
	in := kmsg.NewPtrDeleteRecordsRequest()
	in.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "kept", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}}
	deleted := a.roundTrip(in).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
	a.check("delete records", deleted.ErrorCode == 0 && deleted.LowWatermark == 1, deleted)
}

func walkUpdateFeatures(a *apiTest) {
	for _, c := range []struct {
		feature string
		level   int16
		code    int16
	}{
		{"transaction.version", 2, 0},
		{"transaction.version", 1, kerr.InvalidUpdateVersion.Code},
		{"group.version", 2, kerr.InvalidUpdateVersion.Code},
		{"metadata.version", 20, kerr.InvalidUpdateVersion.Code},
		{"share.version", 2, 0},
		{"share.version", 0, kerr.InvalidUpdateVersion.Code},
		{"streams.version", 0, 0},
	} {
		in := kmsg.NewPtrUpdateFeaturesRequest()
		in.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: c.feature, MaxVersionLevel: c.level, UpgradeType: 1}}
		out := a.roundTrip(in).(*kmsg.UpdateFeaturesResponse)
		a.code(c.feature, out.ErrorCode, c.code)
		a.check("a rejection has a message", (out.ErrorMessage != nil) == (c.code != 0), out)
		if a.version < 2 && c.code == 0 {
			a.check("results", len(out.Results) == 1 && out.Results[0].Feature == c.feature && out.Results[0].ErrorCode == 0, out)
		}
	}
	if a.version >= 1 {
		in := kmsg.NewPtrUpdateFeaturesRequest()
		in.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "share.version", UpgradeType: 4}}
		a.code("unknown upgrade type", a.roundTrip(in).(*kmsg.UpdateFeaturesResponse).ErrorCode, kerr.InvalidUpdateVersion.Code)
	}
}

// The docs tell users that lag monitors must ask for offsets, since commits are not in a topic.
func TestLagIsServedByRequestsOnly(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 7}
	a.topic("orders")
	internal := kmsg.NewPtrMetadataRequest()
	internal.Topics = []kmsg.MetadataRequestTopic{{Topic: new("__consumer_offsets")}}
	a.code("metadata", a.roundTrip(internal).(*kmsg.MetadataResponse).Topics[0].ErrorCode, 0)
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = "billing"
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 4}}}}
	a.code("commit", a.roundTrip(commit).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode, 0)

	a.version = 4
	groups := a.roundTrip(kmsg.NewPtrListGroupsRequest()).(*kmsg.ListGroupsResponse).Groups
	a.check("groups", len(groups) == 1 && groups[0].Group == "billing", groups)
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = "billing"
	committed := a.roundTrip(fetch).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset
	end := func(topic string) int64 {
		in := kmsg.NewPtrListOffsetsRequest()
		in.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1, CurrentLeaderEpoch: -1}}}}
		return a.roundTrip(in).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
	}
	a.check("lag", end("orders")-committed == 6, committed)
	a.check("no commit is in the topic", end("__consumer_offsets") == 0, end("__consumer_offsets"))
}
