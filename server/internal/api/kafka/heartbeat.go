package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
)

// Heartbeat (key 12), versions 0 to 4.
//
// Behaviour: keeps a member's session alive and tells the member to rejoin when the group rebalances.
//
// Versions: 3 adds static members; 4 is flexible.

func heartbeat(r *request, in *kmsg.HeartbeatRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.HeartbeatResponse)
	_, err := r.broker().Group(r.ctx, in.Group, &group.Heartbeat{
		Group: in.Group, MemberID: in.MemberID, InstanceID: stringOrEmpty(in.InstanceID), Generation: in.Generation,
		MayDescribe: r.mayDescribe,
	})
	out.ErrorCode = r.recordCode(err, heartbeatErrorCode(err))
	return out
}
