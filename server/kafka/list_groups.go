package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/group"
)

// ListGroups (key 16), versions 0 to 5.
//
// Behaviour: returns the groups that this node coordinates; clients ask every broker.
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
	for name, members := range r.queues().Coordinated() {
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
