package kafka

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
)

// SyncGroup (key 14), versions 0 to 5.
//
// Behaviour: the leader sends the assignments of all members, and every member gets its own once they are
// committed.
//
// Versions: 3 adds static members; 4 is flexible; 5 adds protocol type and name, which are required and must
// be those of the group.

func syncGroup(r *request, in *kmsg.SyncGroupRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.SyncGroupResponse)
	const protocolFieldsVersion = 5
	if in.Version >= protocolFieldsVersion && (in.ProtocolType == nil || in.Protocol == nil) {
		out.ErrorCode, out.MemberAssignment = r.recordCode(group.ErrInconsistentProtocol, syncGroupErrorCode(group.ErrInconsistentProtocol)), []byte{}
		return out
	}
	response, err := r.broker().Group(r.ctx, in.Group, toSync(r, in))
	out.ErrorCode = r.recordCode(err, syncGroupErrorCode(err))
	out.MemberAssignment = []byte{}
	if result, ok := response.(*group.SyncResult); ok && result != nil && err == nil {
		out.ProtocolType, out.Protocol = new(result.ProtocolType), new(result.Protocol)
		if result.Assignment != nil {
			out.MemberAssignment = result.Assignment
		}
	}
	return out
}

// toSync converts the request for the broker. It copies the assignments and drops the body, like toJoin.
func toSync(r *request, in *kmsg.SyncGroupRequest) *group.Sync {
	sync := &group.Sync{
		Group:        in.Group,
		MemberID:     in.MemberID,
		InstanceID:   stringOrEmpty(in.InstanceID),
		Generation:   in.Generation,
		ProtocolType: stringOrEmpty(in.ProtocolType),
		Protocol:     stringOrEmpty(in.Protocol),
	}
	for _, a := range in.GroupAssignment {
		sync.Assignments = append(sync.Assignments, group.Assignment{MemberID: a.MemberID, Data: bytes.Clone(a.MemberAssignment)})
	}
	in.GroupAssignment = nil
	r.release()
	return sync
}
