package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
)

// DeleteGroups (key 42), versions 0 to 3.
//
// Behaviour: deletes empty groups and their offsets. Each group succeeds or fails on its own.
//
// Versions: 2 is flexible; 3 adds a message to errors.

func deleteGroups(r *request, in *kmsg.DeleteGroupsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DeleteGroupsResponse)
	first := firstTime[string]()
	for _, id := range in.Groups {
		if !first(id) {
			continue
		}
		g := kmsg.NewDeleteGroupsResponseGroup()
		g.Group = id
		var err error
		if r.broker().View().Group(id).IsQueue {
			err = r.changeQueue(id, func() error { return r.queues().Delete(r.ctx, id, false) })
		} else {
			_, err = r.broker().Group(r.ctx, id, &group.Delete{Group: id})
		}
		g.ErrorCode, g.ErrorMessage = r.groupCode(err), errorMessage(err)
		out.Groups = append(out.Groups, g)
	}
	return out
}
