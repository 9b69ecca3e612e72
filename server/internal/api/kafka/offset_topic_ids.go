package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// From version 10 on, OffsetCommit and OffsetFetch name topics by their id. Guards and handlers know only names, so the functions of this
// file stand around them: they put the names into the request and the ids into the response.

// topicsByID answers a request that names topics by id; next answers it by name.
type topicsByID func(r *request, in kmsg.Request, next func() kmsg.Response) kmsg.Response

// typedTopicsByID makes a topicsByID of a function that takes its own types of request and response.
func typedTopicsByID[In kmsg.Request, Out kmsg.Response](f func(r *request, in In, next func() Out) Out) topicsByID {
	return func(r *request, in kmsg.Request, next func() kmsg.Response) kmsg.Response {
		const firstVersion = 10
		if in.GetVersion() < firstVersion {
			return next()
		}
		ended := false
		typed, _ := in.(In)
		out := f(r, typed, func() Out {
			response := next()
			if response == nil {
				ended, response = true, in.ResponseKind()
			}
			named, _ := response.(Out)
			return named
		})
		if ended {
			return nil
		}
		return out
	}
}

func offsetCommitByID(r *request, in *kmsg.OffsetCommitRequest, next func() *kmsg.OffsetCommitResponse) *kmsg.OffsetCommitResponse {
	view := r.broker().View()
	ids := map[string][16]byte{}
	for i := range in.Topics {
		if topic := view.TopicByID(in.Topics[i].TopicID); topic != nil {
			in.Topics[i].Topic, ids[topic.Name] = topic.Name, topic.ID
		}
	}
	unknown := split(&in.Topics, func(t *kmsg.OffsetCommitRequestTopic) bool { return t.Topic != "" })
	out, _ := in.ResponseKind().(*kmsg.OffsetCommitResponse)
	if len(in.Topics) > 0 || len(unknown) == 0 {
		out = next()
	}
	for i := range out.Topics {
		out.Topics[i].TopicID = ids[out.Topics[i].Topic]
	}
	err := r.broker().Metadata().NotFoundError(meta.ErrUnknownTopicID)
	for i := range unknown {
		topic := kmsg.NewOffsetCommitResponseTopic()
		topic.TopicID = unknown[i].TopicID
		for _, asked := range unknown[i].Partitions {
			p := kmsg.NewOffsetCommitResponseTopicPartition()
			p.Partition, p.ErrorCode = asked.Partition, r.recordCode(err, offsetCommitErrorCode(err))
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func offsetFetchByID(r *request, in *kmsg.OffsetFetchRequest, next func() *kmsg.OffsetFetchResponse) *kmsg.OffsetFetchResponse {
	view := r.broker().View()
	unknown := map[string][]kmsg.OffsetFetchRequestGroupTopic{}
	for i := range in.Groups {
		g := &in.Groups[i]
		for j := range g.Topics {
			if topic := view.TopicByID(g.Topics[j].TopicID); topic != nil {
				g.Topics[j].Topic = topic.Name
			}
		}
		missing := split(&g.Topics, func(t *kmsg.OffsetFetchRequestGroupTopic) bool { return t.Topic != "" })
		if _, again := unknown[g.Group]; !again { // a group that is named twice is answered once
			unknown[g.Group] = missing
		}
	}
	out := next()
	err := r.broker().Metadata().NotFoundError(meta.ErrUnknownTopicID)
	for i := range out.Groups {
		g := &out.Groups[i]
		if g.ErrorCode == 0 && len(unknown[g.Group]) > 0 && !errors.Is(err, meta.ErrUnknownTopicID) {
			g.ErrorCode, g.Topics = r.recordCode(err, offsetFetchErrorCode(err)), nil // this node may not know all topics yet
		}
		named := g.Topics
		g.Topics = named[:0]
		for _, topic := range named {
			if known := view.TopicByName(topic.Topic); known != nil { // otherwise it was deleted, and nobody has asked for it
				topic.TopicID = known.ID
				g.Topics = append(g.Topics, topic)
			}
		}
		if g.ErrorCode != 0 {
			continue
		}
		for _, missing := range unknown[g.Group] {
			topic := kmsg.NewOffsetFetchResponseGroupTopic()
			topic.TopicID = missing.TopicID
			for _, index := range missing.Partitions {
				p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
				p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode = index, -1, -1, new(""), r.code(err)
				topic.Partitions = append(topic.Partitions, p)
			}
			g.Topics = append(g.Topics, topic)
		}
	}
	return out
}
