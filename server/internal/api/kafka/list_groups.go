package kafka

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/security/access"
)

// ListGroups (key 16), versions 0 to 5.
//
// Behaviour: returns the groups that this node coordinates; clients ask every broker. With the tagged field
// record.TopicsTag, it leaves out the queues that neither consume one of those topics nor have their dead letters there.
//
// Versions: 3 is flexible; 4 can filter by state; 5 can filter by type, which is "classic", "consumer" or "share".

func listGroups(r *request, in *kmsg.ListGroupsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ListGroupsResponse)
	out.Groups = []kmsg.ListGroupsResponseGroup{}
	filter := &group.List{States: in.StatesFilter, Types: in.TypesFilter}
	response, err := r.broker().Group(r.ctx, "", filter)
	if out.ErrorCode = r.groupCode(err); err != nil {
		return out
	}
	listing, ok := response.(*group.ListResult)
	if !ok || listing == nil {
		return out
	}
	for name, members := range r.queues().Coordinated(r.listedQueues(in)) {
		if listed := (group.ListedGroup{Group: name, Type: "share", ProtocolType: "share", State: shareGroupState(members)}); filter.Wants(&listed) {
			listing.Groups = append(listing.Groups, listed)
		}
	}
	for _, listed := range listing.Groups {
		if !r.reserveResponse(len(listed.Group) + len(listed.ProtocolType)) {
			return nil
		}
		g := kmsg.NewListGroupsResponseGroup()
		g.Group, g.ProtocolType, g.GroupState, g.GroupType = listed.Group, listed.ProtocolType, listed.State.String(), listed.Type
		out.Groups = append(out.Groups, g)
	}
	return out
}

// listedQueues yields the groups among which a request looks for queues. A selection by topic tells which topics a
// queue has, so it covers only the queues and topics that the client may describe.
func (r *request) listedQueues(in *kmsg.ListGroupsRequest) iter.Seq[*meta.Group] {
	view := r.broker().View()
	names, selects := taggedField(&in.UnknownTags, record.TopicsTag)
	if !selects {
		return view.Groups()
	}
	topics := map[*meta.Topic]bool{} // A repeated name must not repeat the work.
	for name := range strings.SplitSeq(string(names), ",") {
		if t := view.TopicByName(name); t != nil && !topics[t] && r.mayDescribe(name) {
			topics[t] = true
		}
	}
	return slices.Values(slices.DeleteFunc(view.QueuesOf(slices.Collect(maps.Keys(topics))...), func(g *meta.Group) bool {
		return r.connection.server.config.Access != nil && !r.wouldAllow(access.Describe, access.Group, g.Name)
	}))
}
