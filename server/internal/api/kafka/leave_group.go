package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
)

// LeaveGroup (key 13), versions 0 to 5.
//
// Behaviour: removes members from a group. Each succeeds or fails on its own.
//
// Versions: before 3 there is one member, whose error is that of the response; 4 is flexible; 5 adds a
// reason.

func leaveGroup(r *request, in *kmsg.LeaveGroupRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.LeaveGroupResponse)
	leave := &group.Leave{Group: in.Group}
	const batchVersion = 3
	if in.Version < batchVersion {
		leave.Members = []group.LeaveMember{{MemberID: in.MemberID}}
	}
	for _, m := range in.Members {
		leave.Members = append(leave.Members, group.LeaveMember{
			MemberID: m.MemberID, InstanceID: stringOrEmpty(m.InstanceID), Reason: stringOrEmpty(m.Reason),
		})
	}
	response, err := r.broker().Group(r.ctx, in.Group, leave)
	out.ErrorCode = r.groupCode(err)
	out.Members = []kmsg.LeaveGroupResponseMember{}
	result, ok := response.(*group.LeaveResult)
	if err != nil || !ok || result == nil {
		return out
	}
	for _, m := range result.Members {
		code := r.code(m.Err)
		if in.Version < batchVersion {
			out.ErrorCode = code
			continue
		}
		member := kmsg.NewLeaveGroupResponseMember()
		member.MemberID, member.InstanceID, member.ErrorCode = m.MemberID, nilIfEmpty(m.InstanceID), code
		out.Members = append(out.Members, member)
	}
	return out
}
