package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/placed"
)

// A GroupState says whether a group's consumers can move.
type GroupState string

// The states of a group. Only GroupEqual allows a move.
const (
	GroupUnknown GroupState = "unknown" // A cluster did not describe it or one of its topics.
	GroupActive  GroupState = "active"  // It has members or an open transaction in the source.
	GroupBlocked GroupState = "blocked" // It reads a topic that has stopped.
	GroupBehind  GroupState = "behind"  // On Stela, it would repeat records.
	GroupPartial GroupState = "partial" // It also has offsets in topics that are left out.
	GroupEqual   GroupState = "equal"   // It would continue on Stela where it stopped.
	GroupMoved   GroupState = "moved"   // It has members in Stela.
	GroupAhead   GroupState = "ahead"   // It has no members, and has come further in Stela.
)

// A GroupStatus describes a consumer group or a share group.
type GroupStatus struct {
	Group   string     `json:"group"`
	State   GroupState `json:"state"`
	Behind  int64      `json:"behind"` // the sum over the partitions in which the source's offset is higher
	Problem string     `json:"problem,omitempty"`
	// LeftOut are the unselected topics in which the group has offsets, and that have no working copy.
	LeftOut []string `json:"leftOut,omitempty"`
	// Notes explain the state, or say what to do before the group moves. They are no failures.
	Notes []string `json:"notes,omitempty"`

	onlyInStela bool // The source has no offsets to copy.
}

// groupFacts are all that the state of a group depends on.
type groupFacts struct {
	source, target group
	// sourceUnknown says that the source may have the group, although it has not reported it.
	sourceUnknown bool
	// topics has the group's topics, whether or not they are selected, except those that only Stela has.
	topics map[string]topicFacts
}

type topicFacts struct {
	state        State
	selected     bool
	copied       map[int32]partition
	promotedEnds []int64
}

// compareGroups returns the state of each group that has offsets in the surveyed topics.
func (l *Link) compareGroups(ctx context.Context, s *groupSurvey, topics *survey) []GroupStatus {
	names, others := s.readersOf(topics), map[string]bool{}
	facts := groupFacts{topics: map[string]topicFacts{}}
	for _, name := range names {
		for _, topic := range slices.Concat(s.source[name].topics(), s.target[name].topics()) {
			switch {
			case topics.named[topic] != nil || topics.source.topics[topic] == nil:
			case topics.target.topics[topic] == nil:
				facts.topics[topic] = topicFacts{state: Unlinked}
			default:
				facts.topics[topic], others[topic] = topicFacts{state: Unavailable}, true
			}
		}
	}
	pairs := topics.pairs
	if len(others) > 0 { // Another link may copy them. They stay unavailable if their survey fails.
		if more, err := l.survey(ctx, func(topic string) bool { return others[topic] }); err == nil {
			pairs = slices.Concat(pairs, more.pairs)
		}
	}
	for _, p := range pairs {
		facts.topics[p.name] = p.facts(!others[p.name])
	}
	statuses := make([]GroupStatus, len(names))
	for i, name := range names {
		facts.source, facts.target = s.source[name], s.target[name]
		facts.sourceUnknown = s.err != nil && facts.source.offsets == nil
		statuses[i] = facts.status(name)
	}
	return statuses
}

// readersOf returns the groups that may read the surveyed topics in the source, or that read their
// closed copies, in order. The source may have deleted a group that only Stela has.
func (s *groupSurvey) readersOf(topics *survey) (names []string) {
	for name, g := range s.source {
		if cmp.Or(g.err, s.target[name].err) != nil || g.reads(topics) {
			names = append(names, name)
		}
	}
	for name, g := range s.target {
		if slices.ContainsFunc(g.topics(), func(topic string) bool {
			p := topics.named[topic]
			return p != nil && p.copy != nil && clusterOf(p.copy.configs[placed.SourceConfig].value) == topics.source.id
		}) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (p *pair) facts(selected bool) topicFacts {
	facts := topicFacts{state: p.status().State, selected: selected, copied: map[int32]partition{}, promotedEnds: p.promotion.Ends}
	if p.copy != nil {
		for _, copied := range p.copy.partitions {
			facts.copied[copied.number] = *copied
		}
	}
	return facts
}

// groupProblem returns why the two sides of a group cannot be compared.
func groupProblem(source, target group) error {
	err := cmp.Or(source.err, target.err)
	if hasCode(source.err, kerr.GroupAuthorizationFailed) { // A user with Describe on the cluster is shown all teams' groups.
		return fmt.Errorf("give the source's user Describe on it, or leave it out with --exclude-groups: %w", err)
	}
	if err == nil && len(source.offsets) > 0 && target.offsets != nil && source.isQueue() != target.isQueue() {
		return errors.New("its name belongs to a share group in one cluster and to a consumer group in the other; delete the one in Stela, or use --exclude-groups")
	}
	return err
}

// status is the only place that decides whether a group can move. The group is equal only if every
// fact is known, and none speaks against the move.
func (f groupFacts) status(name string) GroupStatus {
	status := GroupStatus{Group: name, State: GroupUnknown, onlyInStela: f.source.offsets == nil}
	if err := groupProblem(f.source, f.target); err != nil {
		status.Problem = err.Error()
		return status
	}
	if f.sourceUnknown {
		return status
	}
	found := map[GroupState]bool{}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(f.source.topics(), f.target.topics())))) {
		found[f.judgeTopic(topic, &status)] = true
	}
	switch {
	case f.source.membersUnknown || f.target.membersUnknown:
		status.Notes = append(status.Notes, "a cluster did not say whether it has members; repeat the command")
	case f.target.hasMembers || len(f.target.pending) > 0:
		if status.State, status.Notes = GroupMoved, nil; f.source.hasMembers {
			status.Problem = "the group has members in both clusters, which process the same records; stop those in the source"
		}
		return status
	case f.source.hasMembers || len(f.source.pending) > 0:
		status.State = GroupActive
	default:
		worstFirst := []GroupState{GroupBlocked, GroupUnknown, GroupBehind, GroupPartial, GroupAhead, GroupEqual}
		if i := slices.IndexFunc(worstFirst, func(state GroupState) bool { return found[state] }); i >= 0 {
			status.State = worstFirst[i]
		}
	}
	if status.State == GroupAhead {
		status.Notes = append(status.Notes, "if it has not read on in Stela, it would skip records there; then delete it in Stela, and let the link copy it again")
	} else if advice := f.source.advice(); advice != "" {
		status.Notes = append(status.Notes, advice)
	}
	return status
}

// judgeTopic returns the state that the group would have with only this topic and no members, or ""
// if the topic does not matter. It adds the details to the status.
func (f groupFacts) judgeTopic(topic string, status *GroupStatus) GroupState {
	t, exists := f.topics[topic]
	isLeftOut := !t.selected && (t.state == Unlinked || t.state == Stopped)
	switch {
	case !exists || isLeftOut && !slices.Contains(f.source.topics(), topic):
		return ""
	case isLeftOut:
		status.LeftOut = append(status.LeftOut, topic)
		return GroupPartial
	}
	state := f.compareOffsets(topic, status)
	switch {
	case t.state == Stopped:
		status.Notes = append(status.Notes, fmt.Sprintf("it reads topic %s, which has stopped", topic))
		return GroupBlocked
	case t.state == Unavailable:
		status.Notes = append(status.Notes, fmt.Sprintf("it reads topic %s, which is unavailable", topic))
		return GroupUnknown
	case state == GroupBehind && !t.selected:
		status.Notes = append(status.Notes, fmt.Sprintf("it also reads topic %s, in which a running link has yet to copy its offsets", topic))
	}
	return state
}

func (f groupFacts) compareOffsets(topic string, status *GroupStatus) GroupState {
	t, behind, ahead, replays := f.topics[topic], false, false, false
	var repeats int64
	for p, want := range f.source.offsets {
		if p.topic != topic {
			continue
		}
		have, exists := f.target.offsets[p]
		furthest := f.source.furthest[p]
		if furthest == math.MaxInt64 {
			return GroupUnknown
		}
		want.offset = f.source.offsetNear(p, have.offset)
		repeats += max(furthest-want.offset, 0)
		if t.state == Promoted && int(p.number) < len(t.promotedEnds) { // Stela never gets later records.
			want = f.source.within(want, t.promotedEnds[p.number])
		}
		if copied := t.copied[p.number]; f.source.isQueue() {
			replays = replays || max(want.offset, furthest) == 0 && want.metadata == "" && have.offset <= copied.start && copied.start < copied.end
			// A queue passes deleted records by itself.
			want.offset, have.offset = max(want.offset, copied.start), max(have.offset, copied.start)
		}
		status.Behind += max(want.offset-have.offset, 0)
		isAhead := have.offset > want.offset || have.offset == want.offset && have != want && f.target.used[p]
		behind, ahead = behind || !exists || have != want && !isAhead, ahead || isAhead
	}
	for p := range f.target.offsets {
		_, exists := f.source.offsets[p]
		ahead = ahead || p.topic == topic && !exists
	}
	if repeats > 0 && !f.source.hasMembers {
		status.Notes = append(status.Notes, fmt.Sprintf("on Stela it repeats up to %d settled records of %s; it repeats none if its workers have settled all in the source", repeats, topic))
	}
	if replays {
		status.Notes = append(status.Notes, fmt.Sprintf("the source shows no progress for it in a partition of %s, so it gets all records of that partition on Stela", topic))
	}
	switch {
	case behind:
		return GroupBehind
	case ahead:
		return GroupAhead
	}
	return GroupEqual
}

// advice says what a group of the source needs on Stela besides its offsets, or returns "".
func (g group) advice() string {
	switch {
	case g.protocol == streamsProtocol:
		return "Stela has no streams groups; start the application there with group.protocol=classic"
	case g.isQueue() && !g.inStela:
		return "it becomes a queue with Stela's default configs; change them with 'stela queue alter'"
	}
	return ""
}
