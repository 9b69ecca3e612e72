package kafka

import (
	"bytes"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
)

// JoinGroup (key 11), versions 0 to 9.
//
// Behaviour: the response is sent when the group's next generation begins. The protocol metadata is opaque,
// as Kafka Connect and Kafka Streams have formats of their own.
//
// Versions: 1 adds the rebalance timeout; from 4 on a new member first gets an id and then joins with it; 5
// adds static members; 6 is flexible; 9 can tell the leader to skip the assignment.

func joinGroup(r *request, in *kmsg.JoinGroupRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.JoinGroupResponse)
	response, err := r.broker().Group(r.ctx, in.Group, toJoin(r, in))
	out.Generation = group.NoGeneration
	out.ErrorCode = r.recordCode(err, joinGroupErrorCode(err))
	out.MemberID = in.MemberID
	out.Members = []kmsg.JoinGroupResponseMember{}
	result, ok := response.(*group.JoinResult)
	if !ok || result == nil {
		return out
	}
	if err != nil {
		if result.MemberID != "" {
			out.MemberID = result.MemberID
		}
		return out
	}
	out.MemberID, out.Generation, out.LeaderID, out.SkipAssignment = result.MemberID, result.Generation, result.Leader, result.SkipAssignment
	out.Protocol, out.ProtocolType = new(result.Protocol), new(result.ProtocolType)
	for _, m := range result.Members {
		member := kmsg.NewJoinGroupResponseMember()
		member.MemberID, member.InstanceID, member.ProtocolMetadata = m.ID, nilIfEmpty(m.InstanceID), m.Metadata
		out.Members = append(out.Members, member)
	}
	return out
}

// toJoin converts the request for the broker. It copies the metadata, which kmsg leaves in the request's
// body: otherwise the whole body would stay in memory as long as the group keeps the metadata. It then drops
// the body and its reservation, because the response may take minutes.
func toJoin(r *request, in *kmsg.JoinGroupRequest) *group.Join {
	join := &group.Join{
		Group:              in.Group,
		MemberID:           in.MemberID,
		InstanceID:         stringOrEmpty(in.InstanceID),
		ClientID:           r.clientID,
		ClientHost:         r.connection.remoteHost(),
		ProtocolType:       in.ProtocolType,
		SessionTimeout:     milliseconds(in.SessionTimeoutMillis),
		RebalanceTimeout:   milliseconds(in.RebalanceTimeoutMillis),
		RequireKnownMember: in.Version >= 4,
		CanSkipAssignment:  in.Version >= 9,
		Reason:             stringOrEmpty(in.Reason),
		MayDescribe:        r.mayDescribe,
	}
	if in.Version < 1 {
		join.RebalanceTimeout = join.SessionTimeout
	}
	for _, p := range in.Protocols {
		join.Protocols = append(join.Protocols, group.Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	in.Protocols = nil
	r.release()
	return join
}

func milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

// stringOrEmpty returns the string that s points to, or "" for nil.
func stringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// nilIfEmpty returns a pointer to s, or nil when s is empty.
func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// remoteHost returns the client's host in Kafka's format.
func (c *connection) remoteHost() string {
	address := c.conn.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return "/" + address
}
