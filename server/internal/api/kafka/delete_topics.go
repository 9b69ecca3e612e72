package kafka

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// DeleteTopics (key 20), versions 1 to 6.
//
// Behaviour: deletes topics. Each succeeds or fails on its own, but all are written in one entry of the
// metadata. Internal topics cannot be deleted. A request with the tagged field record.PlacementTag deletes
// only closed topics.
//
// Versions: 4 is flexible; 6 identifies each topic by its name or its id.

func deleteTopics(r *request, in *kmsg.DeleteTopicsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DeleteTopicsResponse)
	wanted := &meta.DeleteTopics{}
	_, wanted.OnlyClosed = placementTag(&in.UnknownTags)
	response := func(deleted meta.DeleteTopicResult) {
		const deletionDisabledVersion = 3
		if in.Version < deletionDisabledVersion && errors.Is(deleted.Err, meta.ErrDeletionDisabled) {
			deleted.Err = fmt.Errorf("%w: %w", meta.ErrInvalidRequest, deleted.Err)
		}
		t := kmsg.NewDeleteTopicsResponseTopic()
		t.ErrorCode, t.ErrorMessage = r.code(deleted.Err), errorMessage(deleted.Err)
		t.TopicID = deleted.ID
		if deleted.Name != "" || in.Version < 6 {
			t.Topic = new(deleted.Name)
		}
		out.Topics = append(out.Topics, t)
	}
	view := r.broker().View()
	var ids []record.TopicID
	remove := func(ref meta.TopicRef) {
		name := ref.Name
		if topic := view.TopicByID(ref.ID); name == "" && topic != nil {
			name = topic.Name
		}
		if meta.IsInternal(name) {
			response(meta.DeleteTopicResult{TopicRef: ref, Err: internalTopic(name)})
			return
		}
		wanted.Topics = append(wanted.Topics, ref)
		if topic := view.TopicByName(name); topic != nil {
			ids = append(ids, topic.ID)
		}
	}
	for _, name := range in.TopicNames {
		ref := meta.TopicRef{Name: name}
		if name == "" {
			response(meta.DeleteTopicResult{TopicRef: ref, Err: meta.ErrUnknownTopic})
			continue
		}
		remove(ref)
	}
	for _, t := range in.Topics {
		ref := meta.TopicRef{Name: stringOrEmpty(t.Topic), ID: record.TopicID(t.TopicID)}
		identified := ref.ID != record.TopicID{}
		switch {
		case identified == (t.Topic != nil):
			response(meta.DeleteTopicResult{TopicRef: ref, Err: errNameOrID})
		case !identified && ref.Name == "":
			response(meta.DeleteTopicResult{TopicRef: ref, Err: meta.ErrUnknownTopic})
		default:
			remove(ref)
		}
	}
	if len(wanted.Topics) == 0 {
		return out
	}
	backlog := r.queues().BacklogOfTopics(r.ctx, ids...)
	ctx, cancel := r.timeout(in.TimeoutMillis)
	defer cancel()
	result, err := r.broker().Metadata().DeleteTopics(ctx, wanted)
	if err == nil {
		backlog.Discarded()
	}
	for i, ref := range wanted.Topics {
		deleted := meta.DeleteTopicResult{TopicRef: ref, Err: err}
		if err == nil {
			deleted = result.Topics[i]
		}
		response(deleted)
	}
	return out
}
