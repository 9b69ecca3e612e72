package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	memberHeartbeat = 400 * time.Millisecond
	// memberRebalance is how long a rebalance waits for a member. Unlike the session timeout it has
	// no minimum, so a rebalance is the quickest way to remove a dead member.
	memberRebalance = 1500 * time.Millisecond
	// memberSession is the default of group.min.session.timeout.ms.
	memberSession    = 6 * time.Second
	maxMemberSession = 30 * time.Minute
	memberTimeout    = 2 * time.Second  // of a request that does not wait for other members
	joinTimeout      = 15 * time.Second // of one that does
	memberProtocol   = "stela-share"
	// cohortMark comes before the cohort in a client id, which every member can see at any time.
	cohortMark = ".cohort-"
)

// A Membership describes a member of a consumer group that divides a topic's partitions without
// reading them. A member keeps its partitions until it is told others, also while it cannot reach
// the group, so two members may have the same one. Use it to divide work that is safe to do twice.
type Membership struct {
	Group      string
	Topic      string
	Partitions int32
	// Instance identifies the member across restarts.
	Instance string
	// Cohort, if set, keeps the member from sharing the work with members of another cohort, or of none.
	// It has no partitions until they have left the group.
	Cohort string
	// Assign is called with the member's partitions after each rebalance. A member that finds no
	// other one at its start gets all partitions at once. Assign must not block.
	Assign func(partitions []int32)
	// RollCall, if set, is called before each heartbeat. If it returns true, the member starts a
	// rebalance, which removes dead members within 1.5 s. It starts at most one in that time.
	RollCall func() bool
	// Assignor, if set, divides the partitions whenever this member leads the group, and takes the place of Assign.
	Assignor Assignor
	// Progress, if set, returns how far the whole group has come in Topic and Inputs. The member commits that about once
	// a second and when it leaves, so that tools show the group's lag. The offsets are for display only, and the
	// server rejects attempts to reset them. Progress must not block, and must not change what it has returned.
	Progress func() Offsets
	// Inputs are the other topics that the members read. The group keeps offsets only for those that some member names.
	Inputs []string
}

// An Assignor divides partitions by what the members say about themselves. Members with and without one can share a group.
type Assignor interface {
	// Report returns what this member tells the leader in a rebalance.
	Report() []byte
	// Plan returns one assignment for each report. The report of a member without an Assignor is empty.
	Plan(reports [][]byte) []Assignment
	// Accept is called like Membership.Assign. The assignment has no Data unless it comes from Plan.
	Accept(Assignment)
}

// An Assignment is one member's result of a rebalance.
type Assignment struct {
	Partitions []int32
	Data       []byte
}

// roundRobin is the Assignor of a member without one.
type roundRobin struct{ Membership }

func (roundRobin) Report() []byte { return nil }

func (r roundRobin) Plan(reports [][]byte) []Assignment {
	plan := make([]Assignment, len(reports))
	for partition := range r.Partitions {
		to := &plan[int(partition)%len(plan)]
		to.Partitions = append(to.Partitions, partition)
	}
	return plan
}

func (r roundRobin) Accept(a Assignment) { r.Assign(a.Partitions) }

// PartitionOf returns the partition of a stream in a topic with the given number of partitions.
func PartitionOf(key string, partitions int32) int32 {
	return int32(keyPartitioner.Partition(&kgo.Record{Key: []byte(key)}, int(partitions)))
}

// keyPartitioner has no state for records with a key.
var keyPartitioner = kgo.StickyKeyPartitioner(nil).ForTopic("")

// IsDenied reports whether an ACL or a policy of the cluster has rejected a request.
func IsDenied(err error) bool {
	if rejection, ok := errors.AsType[*StatusError](err); ok {
		return rejection.Status == http.StatusForbidden
	}
	return errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) ||
		errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.PolicyViolation)
}

type member struct {
	Membership

	kafka      *kgo.Client
	name       string // the client id without the cohort
	waits      bool   // for another cohort to leave
	session    time.Duration
	id         string
	generation int32
	joins      int64
	shown      display
	logger     *slog.Logger
}

// Share takes part in a group until ctx ends, and then leaves it and returns nil. It retries while
// the cluster is unavailable, and returns an error if the group rejects the member.
func (c *Client) Share(ctx context.Context, membership Membership) error {
	name := c.config.ClientID + "-" + membership.Instance
	k, err := c.kafka(kgo.ClientID(strings.TrimSuffix(name+cohortMark+membership.Cohort, cohortMark)))
	if err != nil {
		return err
	}
	defer k.Close()
	m := &member{Membership: membership, kafka: k, name: name, session: memberSession, logger: c.config.Logger}
	if m.Assignor == nil {
		m.Assignor = roundRobin{membership}
	}
	defer m.showLastProgress(context.WithoutCancel(ctx))
	defer m.leave(context.WithoutCancel(ctx))
	if others, err := m.otherCohorts(ctx); len(others) == 0 && (err == nil || m.Cohort == "") {
		m.Assignor.Accept(m.Assignor.Plan([][]byte{m.Assignor.Report()})[0]) // The first rebalance of a group takes seconds.
	}
	for ctx.Err() == nil {
		if err = m.join(ctx); err == nil {
			err = m.stay(ctx)
		}
		switch {
		case err == nil, errors.Is(err, kerr.MemberIDRequired), errors.Is(err, kerr.RebalanceInProgress), errors.Is(err, kerr.IllegalGeneration):
		case errors.Is(err, errOtherCohort):
			if !m.waits {
				c.config.Logger.Info("standing by until the instances that cannot share their work have stopped", "group", m.Group)
				m.Assignor.Accept(Assignment{})
			}
			m.leave(ctx)
			m.id, m.waits = "", true
			awaitHeartbeat(ctx)
		case errors.Is(err, kerr.UnknownMemberID):
			m.id = ""
		case errors.Is(err, kerr.InvalidSessionTimeout) && m.session < maxMemberSession:
			m.session += m.session / 2
		case IsDenied(err), errors.Is(err, kerr.InvalidSessionTimeout), errors.Is(err, kerr.InconsistentGroupProtocol),
			errors.Is(err, kerr.GroupMaxSizeReached), errors.Is(err, kerr.InvalidGroupID):
			return fmt.Errorf("join group %s: %w", m.Group, err)
		default:
			c.config.Logger.Debug("group is not responding", "group", m.Group, "error", err)
			awaitHeartbeat(ctx)
		}
	}
	return nil
}

func awaitHeartbeat(ctx context.Context) bool { return sleep.UntilTick(ctx, memberHeartbeat) == nil }

// otherCohorts returns the cohort of each other instance in the group.
func (m *member) otherCohorts(ctx context.Context) (cohorts []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	groups, err := kadm.NewClient(m.kafka).DescribeGroups(ctx, m.Group)
	group := groups[m.Group]
	for i := range group.Members {
		if name, cohort, _ := strings.Cut(group.Members[i].ClientID, cohortMark); name != m.name {
			cohorts = append(cohorts, cohort)
		}
	}
	if errors.Is(group.Err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	return cohorts, cmp.Or(err, group.Err)
}

var errOtherCohort = errors.New("the group has members of another cohort")

// checkCohort keeps a member out of another cohort's group. If two have joined at once, the lower one
// stays, since members without a cohort never leave.
func (m *member) checkCohort(ctx context.Context) error {
	if m.Cohort == "" {
		return nil
	}
	others, err := m.otherCohorts(ctx)
	if slices.ContainsFunc(others, func(other string) bool { return other < m.Cohort || other > m.Cohort && m.id == "" }) {
		return errOtherCohort
	}
	return err
}

// plan returns the assignments of the members. Their user data is a counter, a space and the report.
func (m *member) plan(members []kmsg.JoinGroupResponseMember) []Assignment {
	if len(members) == 0 {
		return nil
	}
	reports := make([][]byte, len(members))
	for i := range members {
		var metadata kmsg.ConsumerMemberMetadata
		if metadata.ReadFrom(members[i].ProtocolMetadata) == nil {
			_, reports[i], _ = bytes.Cut(metadata.UserData, []byte(" "))
		}
	}
	return m.Assignor.Plan(reports)
}

func (m *member) join(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if err := m.checkCohort(ctx); err != nil {
		return err
	}
	m.joins++ // A join with unchanged metadata would not start a rebalance.
	metadata := kmsg.ConsumerMemberMetadata{Topics: append([]string{m.Topic}, m.Inputs...), UserData: fmt.Appendf(nil, "%d %s", m.joins, m.Assignor.Report())}
	request := kmsg.NewPtrJoinGroupRequest()
	request.Group, request.MemberID, request.ProtocolType = m.Group, m.id, "consumer"
	request.SessionTimeoutMillis, request.RebalanceTimeoutMillis = int32(m.session.Milliseconds()), int32(memberRebalance.Milliseconds())
	request.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: memberProtocol, Metadata: metadata.AppendTo(nil)}}
	joined, err := request.RequestWith(ctx, m.kafka)
	if err != nil {
		return err
	}
	m.id, m.generation = cmp.Or(joined.MemberID, m.id), joined.Generation
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		return err
	}
	if err := m.checkCohort(ctx); err != nil {
		return err
	}
	m.waits = false
	return m.sync(ctx, joined.Members)
}

// sync gets the member's partitions. Only the group's leader is given the members, and assigns.
func (m *member) sync(ctx context.Context, members []kmsg.JoinGroupResponseMember) error {
	request := kmsg.NewPtrSyncGroupRequest()
	request.Group, request.MemberID, request.Generation = m.Group, m.id, m.generation
	request.ProtocolType, request.Protocol = new("consumer"), new(memberProtocol)
	// A member's id starts with its client id, so a restart does not change the order.
	slices.SortFunc(members, func(a, b kmsg.JoinGroupResponseMember) int { return cmp.Compare(a.MemberID, b.MemberID) })
	for rank, planned := range m.plan(members) {
		share := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.Topic, Partitions: planned.Partitions}}, UserData: planned.Data}
		request.GroupAssignment = append(request.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: members[rank].MemberID, MemberAssignment: share.AppendTo(nil)})
	}
	synced, err := request.RequestWith(ctx, m.kafka)
	if err != nil {
		return err
	}
	var own kmsg.ConsumerMemberAssignment
	if err := cmp.Or(kerr.ErrorForCode(synced.ErrorCode), own.ReadFrom(synced.MemberAssignment)); err != nil {
		return err
	}
	var partitions []int32
	for _, topic := range own.Topics {
		partitions = append(partitions, topic.Partitions...)
	}
	m.Assignor.Accept(Assignment{slices.DeleteFunc(partitions, func(p int32) bool { return p < 0 || p >= m.Partitions }), own.UserData})
	return nil
}

// stay sends heartbeats until the member has to join again.
func (m *member) stay(ctx context.Context) error {
	m.shown.offsets = nil // A member that is gone may have committed last, and with older offsets.
	m.showProgress(ctx)
	for joined := time.Now(); awaitHeartbeat(ctx); m.showProgress(ctx) {
		if m.RollCall != nil && time.Since(joined) >= memberRebalance && m.RollCall() {
			break
		}
		request := kmsg.NewPtrHeartbeatRequest()
		request.Group, request.MemberID, request.Generation = m.Group, m.id, m.generation
		limited, cancel := context.WithTimeout(ctx, memberTimeout)
		response, err := request.RequestWith(limited, m.kafka)
		cancel()
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *member) leave(ctx context.Context) {
	if m.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, memberHeartbeat)
	defer cancel()
	request := kmsg.NewPtrLeaveGroupRequest()
	request.Group, request.MemberID, request.Members = m.Group, m.id, []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}
	_, _ = request.RequestWith(ctx, m.kafka) // If this fails, the member is removed as a dead one.
}
