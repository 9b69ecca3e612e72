package group

import (
	"errors"

	"github.com/stela-db/stela/internal/displayonly"
)

// The reasons why a request is rejected. The servers for Kafka and HTTP map each to a code of their protocol; the numbers in
// brackets are Kafka's error codes.
var (
	// ErrUnknownMember says that the member is not in the group: it has to join again (25).
	ErrUnknownMember = errors.New("unknown member")
	// ErrIllegalGeneration says that the generation is not the group's (22).
	ErrIllegalGeneration = errors.New("illegal generation")
	// ErrInconsistentProtocol says that the member has no protocol in common with the group (23).
	ErrInconsistentProtocol = errors.New("inconsistent group protocol")
	// ErrInvalidGroupID says that the group's name is empty where that is not allowed (24).
	ErrInvalidGroupID = errors.New("invalid group id")
	// ErrInvalidSessionTimeout says that the session timeout is outside the configured range (26).
	ErrInvalidSessionTimeout = errors.New("invalid session timeout")
	// ErrRebalanceInProgress says that the member should join again (27).
	ErrRebalanceInProgress = errors.New("rebalance in progress")
	// ErrMemberIDRequired says that the member should join again with the id that the answer carries (79).
	ErrMemberIDRequired = errors.New("member id required")
	// ErrGroupMaxSize says that the group has reached its limit of members, or of bytes for them (81).
	ErrGroupMaxSize = errors.New("group is full")
	// ErrFencedInstance says that another member took over the static instance id (82).
	ErrFencedInstance = errors.New("fenced instance id")
	// ErrGroupNotFound says that there is no such group (69).
	ErrGroupNotFound = errors.New("group not found")
	// ErrShareGroup says that a consumer group cannot have the name of a queue (69; 23 for JoinGroup).
	ErrShareGroup = errors.New("the group is a queue (share group); choose another name for the consumer group")
	// ErrNonEmptyGroup says that the group still has members (68).
	ErrNonEmptyGroup = errors.New("group is not empty")
	// ErrSubscribedToTopic says that members of the group still consume the topic (86).
	ErrSubscribedToTopic = errors.New("group is subscribed to the topic")
	// ErrOffsetMetadataTooLarge says that the metadata of an offset is too long (12).
	ErrOffsetMetadataTooLarge = errors.New("offset metadata too large")
	// ErrUnstableOffset says that a transaction that has not ended has committed an offset of the partition (88).
	ErrUnstableOffset = errors.New("unstable offset")
	// ErrTooManyGroups says that the shard has reached its limit of groups, or of bytes for them (14: Kafka has no such
	// limit, and members should retry).
	ErrTooManyGroups = errors.New("too many groups")
	// ErrGroupTooLarge says that members' metadata or assignments exceed the limit in bytes (-1, as Kafka answers then).
	ErrGroupTooLarge = errors.New("group too large")
	// ErrOffsetsMoved says that a group has other offsets than an operator has seen. No request of Kafka's protocol gets it.
	ErrOffsetsMoved = errors.New("the group's offsets have changed since the preview")
	// ErrDisplayOnly says that the group's members never read its offsets, so a change would have no effect (44).
	ErrDisplayOnly = errors.New(displayonly.Reason)
	// ErrNameTooLong says that a member's id, instance id or rack is too long (42).
	ErrNameTooLong = errors.New("ids, instance ids and racks of members may have at most 255 bytes")
	// ErrInvalidHeartbeat says that a ConsumerHeartbeat lacks something or contradicts itself (42).
	ErrInvalidHeartbeat = errors.New("invalid heartbeat: a joining member needs a rebalance timeout, a subscription and no partitions, any other member its id")
	// ErrFencedEpoch says that a member has missed an epoch: it has to give up its partitions and join again (110).
	ErrFencedEpoch = errors.New("fenced member epoch")
	// ErrUnreleasedInstance says that another member with the instance id has not left (111).
	ErrUnreleasedInstance = errors.New("instance id is in use")
	// ErrUnsupportedAssignor says that the server has no such assignor (112).
	ErrUnsupportedAssignor = errors.New("unsupported assignor; supported are uniform and range")
	// ErrStaleEpoch says that a member has a new epoch, or no right to the partition in the one it named (113).
	ErrStaleEpoch = errors.New("stale member epoch")
	// ErrInvalidExpression says that a regular expression for topics is not valid, or too long (128).
	ErrInvalidExpression = errors.New("invalid regular expression")
	// ErrNotReady says that the group is changing to another protocol, or that this node does not know its topics yet: try again (14).
	ErrNotReady = errors.New("group is not ready")
	// ErrLeadershipLost answers requests that were parked when the coordinator lost or renewed its leadership (16).
	ErrLeadershipLost = errors.New("coordinator was reset")
)
