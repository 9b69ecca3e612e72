package kafka

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// ShareFetch and ShareAcknowledge have no guards; see shareExchange.

func (r *request) caller() queue.Caller {
	return queue.Caller{Client: &r.connection.client, Via: r.apiName()}
}

// withDelayNote returns a rejection that says for which queue the topic checks delays, if that is its cause.
func (r *request) withDelayNote(topic string, result broker.ProduceResult) *broker.ProduceResult {
	if note := r.queues().DelayNote(r.caller(), topic, result.Err); note != "" {
		result.Err, result.RecordErrors = fmt.Errorf("%w%s", result.Err, note), slices.Clone(result.RecordErrors)
		for i, e := range result.RecordErrors { // Java's producer shows only these.
			if strings.HasPrefix(e.Message, delivery.BadDelay) {
				result.RecordErrors[i].Message += note
			}
		}
	}
	return &result
}

// checkGroupConfigs checks what the configs of a group require besides AlterConfigs, and adds its sponsor.
func (r *request) checkGroupConfigs(of meta.Resource, configs map[string]*string, sponsors map[string]*meta.Sponsorship) error {
	if of.Type != meta.ResourceGroup {
		return nil
	}
	sponsor, err := r.queues().CheckConfigs(r.caller(), of.Name, configs)
	if err == nil && sponsor != nil {
		sponsors[of.Name] = sponsor
	}
	return err
}

func guardShareGroupHeartbeat(r *request, in *kmsg.ShareGroupHeartbeatRequest, next func() *kmsg.ShareGroupHeartbeatResponse) *kmsg.ShareGroupHeartbeatResponse {
	err := r.checkSubscription(in.GroupID, in.SubscribedTopicNames)
	if err == nil {
		return next()
	}
	out, _ := in.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
	return out
}

// guardShareGroupDescribe refuses groups whose members have topics that the client may not describe.
func guardShareGroupDescribe(r *request, in *kmsg.ShareGroupDescribeRequest, next func() *kmsg.ShareGroupDescribeResponse) *kmsg.ShareGroupDescribeResponse {
	refused := func(id string, err error) kmsg.ShareGroupDescribeResponseGroup {
		g := kmsg.NewShareGroupDescribeResponseGroup()
		g.GroupID, g.ErrorCode, g.ErrorMessage = id, r.code(err), errorMessage(err)
		return g
	}
	hidesTopics := func(m kmsg.ShareGroupDescribeResponseGroupMember) bool {
		return slices.ContainsFunc(m.SubscribedTopicNames, func(topic string) bool { return !r.mayDescribe(topic) })
	}
	denied := split(&in.GroupIDs, func(id *string) bool { return r.allowsGroup(access.Describe, *id) })
	out := next()
	for i := range out.Groups {
		switch g := &out.Groups[i]; {
		case g.ErrorCode != 0:
		case slices.ContainsFunc(g.Members, hidesTopics):
			*g = refused(g.GroupID, errTopicAccess)
		case in.IncludeAuthorizedOperations:
			g.AuthorizedOperations = r.operations(access.Group, g.GroupID)
		}
	}
	for _, id := range denied {
		out.Groups = append(out.Groups, refused(id, errGroupAccess))
	}
	return out
}

// guardDescribeShareOffsets leaves topics that the client may not describe out of what it did not ask for by name.
func guardDescribeShareOffsets(r *request, in *kmsg.DescribeShareGroupOffsetsRequest, next func() *kmsg.DescribeShareGroupOffsetsResponse) *kmsg.DescribeShareGroupOffsetsResponse {
	denied := split(&in.Groups, func(g *kmsg.DescribeShareGroupOffsetsRequestGroup) bool {
		return r.allowsGroup(access.Describe, g.GroupID)
	})
	namesTopics := map[string]bool{}
	for _, g := range slices.Backward(in.Groups) { // A group that is named twice is answered as it was named first.
		namesTopics[g.GroupID] = g.Topics != nil
	}
	out := next()
	for i := range out.Groups {
		g := &out.Groups[i]
		if !namesTopics[g.GroupID] {
			g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool { return !r.mayDescribe(t.Topic) })
		}
		for j := range g.Topics {
			if t := &g.Topics[j]; !r.allows(access.Describe, access.Topic, t.Topic) {
				t.TopicID = [16]byte{}
				for k := range t.Partitions {
					p := &t.Partitions[k]
					p.StartOffset, p.LeaderEpoch, p.Lag, p.ErrorCode, p.ErrorMessage = -1, -1, -1, r.code(errTopicAccess), errorMessage(errTopicAccess)
				}
			}
		}
	}
	for i := range denied {
		g := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
		g.GroupID, g.ErrorCode, g.ErrorMessage = denied[i].GroupID, r.code(errGroupAccess), errorMessage(errGroupAccess)
		out.Groups = append(out.Groups, g)
	}
	return out
}

func guardAlterShareOffsets(r *request, in *kmsg.AlterShareGroupOffsetsRequest, next func() *kmsg.AlterShareGroupOffsetsResponse) *kmsg.AlterShareGroupOffsetsResponse {
	if !r.allowsGroup(access.Read, in.GroupID) {
		out, _ := in.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
		out.ErrorCode, out.ErrorMessage = r.code(errGroupAccess), errorMessage(errGroupAccess)
		return out
	}
	denied := split(&in.Topics, func(t *kmsg.AlterShareGroupOffsetsRequestTopic) bool {
		return r.allows(access.Read, access.Topic, t.Topic)
	})
	out := next()
	for i := range denied {
		topic := kmsg.NewAlterShareGroupOffsetsResponseTopic()
		topic.Topic = denied[i].Topic
		for _, asked := range denied[i].Partitions {
			p := kmsg.NewAlterShareGroupOffsetsResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = asked.Partition, r.code(errTopicAccess), errorMessage(errTopicAccess)
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func guardDeleteShareOffsets(r *request, in *kmsg.DeleteShareGroupOffsetsRequest, next func() *kmsg.DeleteShareGroupOffsetsResponse) *kmsg.DeleteShareGroupOffsetsResponse {
	if !r.allowsGroup(access.Delete, in.GroupID) {
		out, _ := in.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
		out.ErrorCode, out.ErrorMessage = r.code(errGroupAccess), errorMessage(errGroupAccess)
		return out
	}
	denied := split(&in.Topics, func(t *kmsg.DeleteShareGroupOffsetsRequestTopic) bool {
		return r.allows(access.Read, access.Topic, t.Topic)
	})
	out := next()
	for i := range denied {
		topic := kmsg.NewDeleteShareGroupOffsetsResponseTopic()
		topic.Topic, topic.ErrorCode, topic.ErrorMessage = denied[i].Topic, r.code(errTopicAccess), errorMessage(errTopicAccess)
		out.Topics = append(out.Topics, topic)
	}
	return out
}
