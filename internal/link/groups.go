package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The protocol types of the groups that read topics. A group that has never had members has none.
const (
	consumerProtocol = "consumer"
	streamsProtocol  = "streams"
	shareProtocol    = "share"
)

// A group is what one cluster has reported about a consumer group or a share group. The zero value
// stands for a group about which the cluster was not asked.
type group struct {
	protocol       string
	hasMembers     bool
	membersUnknown bool                     // The group has offsets, but its coordinator has not told its state.
	offsets        map[partitionName]commit // In a share group, they are the first unsettled ones.
	pending        []partitionName          // An open transaction is about to change their offsets.
	err            error

	// Only a share group has these. See refinePositions.
	unsettled map[partitionName]int64 // how many records, if the cluster tells
	furthest  map[partitionName]int64 // The true positions are between the offsets and these.
	used      map[partitionName]bool  // Its workers have settled records since it was given a position.
	inStela   bool                    // The source is a Stela too, so the queue's configs fit.
}

type commit struct {
	offset   int64
	metadata string
}

func (g group) isQueue() bool { return g.protocol == shareProtocol }

// groups returns the groups that it has found even if a broker did not respond. It also asks for the
// expected groups if no broker lists them.
func (c *cluster) groups(ctx context.Context, selects func(string) bool, expected ...kadm.ListedGroup) (map[string]group, error) {
	listing, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	listed, err := c.admin.ListGroups(listing)
	for _, g := range expected {
		listed[g.Group] = cmp.Or(listed[g.Group], g)
	}
	maps.DeleteFunc(listed, func(name string, g kadm.ListedGroup) bool {
		return !selects(name) || !slices.Contains([]string{"", consumerProtocol, streamsProtocol, shareProtocol}, g.ProtocolType)
	})
	groups, fetchErr := c.fetchGroups(ctx, listed)
	if err != nil {
		return groups, fmt.Errorf("list the groups of %s: %w", c.name, err)
	}
	return groups, fetchErr
}

// fetchGroups learns the members before the offsets. The offsets of a group that had no members
// then include the last commit of those that have just left.
func (c *cluster) fetchGroups(ctx context.Context, listed kadm.ListedGroups) (groups map[string]group, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var consumers, queues []string
	for name, g := range listed {
		if g.ProtocolType == shareProtocol {
			queues = append(queues, name)
		} else {
			consumers = append(consumers, name)
		}
	}
	states := c.groupStates(ctx, listed)
	groups = c.fetchCommits(ctx, consumers)
	maps.Copy(groups, c.fetchPositions(ctx, queues))
	for name, g := range groups {
		if errors.Is(g.err, kerr.GroupIDNotFound) {
			g.err = nil
		}
		// Kafka also describes the groups of its newer protocols as dead.
		hasState := states[name] != "" && states[name] != "Dead"
		g.protocol, g.hasMembers, g.membersUnknown = listed[name].ProtocolType, hasState && states[name] != "Empty", !hasState && len(g.offsets) > 0
		if groups[name] = g; !isRejection(g.err) {
			err = cmp.Or(err, g.err)
		}
	}
	if err != nil {
		err = fmt.Errorf("fetch the groups' offsets in %s: %w", c.name, err)
	}
	return groups, err
}

// groupStates asks the coordinators for the states that the list lacks, as it does before Kafka 2.6.
// A state stays empty if that fails.
func (c *cluster) groupStates(ctx context.Context, listed kadm.ListedGroups) map[string]string {
	states, request := map[string]string{}, kmsg.NewPtrDescribeGroupsRequest()
	for name, g := range listed {
		switch {
		case g.State != "":
			states[name] = g.State
		case g.ProtocolType == shareProtocol:
			described, _ := c.admin.DescribeShareGroups(ctx, name)
			states[name] = described[name].GroupState
		default:
			request.Groups = append(request.Groups, name)
		}
	}
	if len(request.Groups) == 0 {
		return states
	}
	for _, shard := range c.kafka.RequestSharded(ctx, request) {
		if response, ok := shard.Resp.(*kmsg.DescribeGroupsResponse); ok && shard.Err == nil {
			for _, g := range response.Groups {
				if g.ErrorCode == 0 {
					states[g.Group] = g.State
				}
			}
		}
	}
	return states
}

func (c *cluster) fetchCommits(ctx context.Context, names []string) map[string]group {
	groups := map[string]group{}
	for name, fetched := range c.admin.FetchManyOffsets(ctx, names...) {
		g := group{offsets: map[partitionName]commit{}, err: fetched.Err}
		fetched.Fetched.Each(func(o kadm.OffsetResponse) {
			if errors.Is(o.Err, kerr.UnstableOffsetCommit) {
				g.pending = append(g.pending, partitionName{o.Topic, o.Partition})
			} else if g.err = cmp.Or(g.err, o.Err); o.At >= 0 {
				g.offsets[partitionName{o.Topic, o.Partition}] = commit{o.At, o.Metadata}
			}
		})
		groups[name] = g
	}
	return groups
}

// A groupSurvey has the groups of both clusters.
type groupSurvey struct {
	source, target map[string]group
	err            error // why groups may be missing
}

// surveyGroups takes groups that the source is expected to have.
func (l *Link) surveyGroups(ctx context.Context, selects func(string) bool, expected ...kadm.ListedGroup) *groupSurvey {
	s := &groupSurvey{}
	if s.target, s.err = l.target.groups(ctx, selects); s.err != nil {
		return s
	}
	s.source, s.err = l.source.groups(ctx, selects, expected...)
	// No node lists a group whose coordinator changes between their responses. It would look new and
	// be rewound, so only its coordinator may say that it has no offsets.
	unlisted := kadm.ListedGroups{}
	for name, g := range s.source {
		if _, listed := s.target[name]; !listed {
			unlisted[name] = kadm.ListedGroup{Group: name, ProtocolType: g.protocol}
		}
	}
	found, err := l.target.fetchGroups(ctx, unlisted)
	if err != nil {
		return &groupSurvey{err: err}
	}
	maps.DeleteFunc(found, func(_ string, g group) bool { return g.err != nil }) // Stela would reject a commit too.
	maps.Copy(s.target, found)
	return s
}

// surveySelectedGroups also returns the link's patterns that match no group.
func (l *Link) surveySelectedGroups(ctx context.Context, topics *survey, expected ...kadm.ListedGroup) (s *groupSurvey, unmatched []string) {
	var listed []string
	s = l.surveyGroups(kadm.RequireStable(ctx), func(name string) bool {
		listed = append(listed, name)
		return l.config.Groups.selects(name)
	}, expected...)
	l.source.refinePositions(ctx, s.source, topics.source)
	s.err = cmp.Or(s.err, l.source.markStela(ctx, s.source))
	for _, g := range slices.AppendSeq(slices.Collect(maps.Values(s.source)), maps.Values(s.target)) {
		g.dropRedrives(topics)
	}
	if s.err == nil {
		unmatched = l.config.Groups.unmatched(listed)
	}
	return s, unmatched
}

// topics returns the names of the topics in which a group has offsets or is about to, in order.
func (g group) topics() (names []string) {
	for _, p := range slices.AppendSeq(slices.Clone(g.pending), maps.Keys(g.offsets)) {
		names = append(names, p.topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// reads reports whether one of a group's topics was surveyed.
func (g group) reads(s *survey) bool {
	return slices.ContainsFunc(g.topics(), func(topic string) bool { return s.named[topic] != nil })
}
