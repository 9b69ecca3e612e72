package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// copyGroups is the second part of a round. It returns the groups' states from before its commits,
// and the patterns that match no group.
func (r *runner) copyGroups(ctx context.Context, topics *survey) ([]GroupStatus, []string, error) {
	var expected []kadm.ListedGroup // Only its coordinator can say that a group was deleted.
	for _, g := range r.groups {
		if len(g.copied) > 0 {
			expected = append(expected, kadm.ListedGroup{Group: g.name, ProtocolType: g.protocol})
		}
	}
	s, unmatched := r.surveySelectedGroups(ctx, topics, expected...)
	statuses := r.compareGroups(ctx, s, topics)
	copies := make([]*groupCopy, len(statuses))
	for i, status := range statuses {
		copies[i] = cmp.Or(r.groups[status.Group], &groupCopy{name: status.Group, copied: map[partitionName]commit{}})
	}
	if s.err == nil {
		clear(r.groups)
	}
	inParallel(copies, func(g *groupCopy) { g.err = g.update(ctx, r.Link, topics, s.source[g.name], s.target[g.name]) })
	for i, g := range copies {
		if r.groups[g.name] = g; g.err != nil {
			statuses[i].Problem = g.err.Error()
		}
	}
	return statuses, unmatched, s.err
}

// A groupCopy remembers the offsets of a group that the link has dealt with. It acts only when they
// change, and thus leaves alone what happens to the group in Stela.
type groupCopy struct {
	name, protocol string
	copied         map[partitionName]commit
	configs        map[string]string // of a queue, as they were last copied
	missing        []partitionName   // The source lacked these of the copied offsets in the last round.
	hasMoved       bool              // The group may have had members in Stela.
	err            error             // of the last round
}

func (g *groupCopy) update(ctx context.Context, l *Link, topics *survey, source, target group) error {
	if !canCopy(source, target) {
		return nil // The group's state says why.
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	g.protocol, g.hasMoved = source.protocol, g.hasMoved || target.hasMembers || target.membersUnknown
	if err := g.copyConfigs(ctx, l, topics, source, target); err != nil {
		return err
	}
	deleted := g.findDeleted(topics, source, target)
	if err := g.copyOffsets(ctx, l.target, topics, source, target); err != nil || len(deleted) == 0 {
		return err
	}
	return g.deleteOffsets(ctx, l, deleted)
}

func canCopy(source, target group) bool {
	return source.offsets != nil && groupProblem(source, target) == nil && len(target.pending) == 0
}

func (g *groupCopy) copyOffsets(ctx context.Context, stela *cluster, topics *survey, source, target group) error {
	incomplete := map[string]bool{} // A queue needs its positions in all partitions of a topic at once.
	for p := range source.offsets {
		incomplete[p.topic] = incomplete[p.topic] || topics.named[p.topic] == nil || source.isQueue() && topics.limit(p) == unknown
	}
	var offsets kadm.Offsets
	copied := maps.Clone(g.copied)
	for p, original := range source.offsets {
		if incomplete[p.topic] || topics.limit(p) == unknown {
			continue
		}
		have, exists := target.offsets[p]
		previous, seen := g.copied[p]
		original.offset = source.offsetNear(p, previous.offset)
		want := source.within(original, topics.limit(p))
		advanced, rewound := want.offset >= have.offset && (!seen || want != previous), original.offset < previous.offset
		if target.used[p] && want.offset == have.offset { // Workers that use HTTP have moved, and gone on behind a waiting job.
			advanced = false
		}
		if !target.hasMembers && (!exists || have != want && (advanced || rewound)) {
			// The source's leader epoch would make Java's consumer wait for ever, or start over.
			offsets.Add(kadm.Offset{Topic: p.topic, Partition: p.number, At: want.offset, LeaderEpoch: -1, Metadata: want.metadata})
		}
		// What the source consumes while the group is in both clusters is copied once it has left Stela.
		if !target.hasMembers || have.offset >= want.offset {
			copied[p] = want
		}
	}
	store := stela.admin.CommitAllOffsets
	if source.isQueue() {
		store = stela.setPositions
	}
	if len(offsets) > 0 {
		if err := store(ctx, g.name, offsets); err != nil {
			return fmt.Errorf("commit its offsets in Stela: %w", err)
		}
	}
	g.copied = copied
	return nil
}

// findDeleted returns the copied offsets that the source has deleted, and that Stela must therefore
// lose too. The source also forgets a group that has moved, so the link deletes nothing once the group
// has been used in Stela.
func (g *groupCopy) findDeleted(topics *survey, source, target group) (deleted []partitionName) {
	isUsed, missed := g.hasMoved, g.missing
	for p, copied := range g.copied {
		isUsed = isUsed || target.offsets[p] != copied
	}
	g.missing = nil
	for p := range g.copied {
		if _, exists := source.offsets[p]; exists || slices.Contains(source.pending, p) {
			continue
		}
		switch t := topics.named[p.topic]; {
		case isUsed || t == nil || t.state == Promoted:
			delete(g.copied, p)
		case t.state != Copying || source.isQueue():
			// A queue may have workers that are no members. It is only rewound if the share group returns.
		default:
			// Offsets also vanish with their topic, which only the next survey shows.
			if g.missing = append(g.missing, p); slices.Contains(missed, p) {
				deleted = append(deleted, p)
			}
		}
	}
	return deleted
}

func (g *groupCopy) deleteOffsets(ctx context.Context, l *Link, partitions []partitionName) error {
	var set kadm.TopicsSet
	lost := group{offsets: map[partitionName]commit{}}
	for _, p := range partitions {
		set.Add(p.topic, p.number)
		lost.offsets[p] = g.copied[p]
	}
	responses, err := l.target.admin.DeleteOffsets(ctx, g.name, set)
	responses.EachError(func(_ string, _ int32, failure error) { err = cmp.Or(err, failure) })
	if err != nil {
		return fmt.Errorf("the source has deleted its offsets; delete them in Stela: %w", err)
	}
	l.logger.Info("deleted a group's offsets, as the source has", "group", g.name, "offsets", lost.formatOffsets(lost.topics()))
	for _, p := range partitions {
		delete(g.copied, p)
	}
	return nil
}

// limit returns the offset up to which a partition has its source's records, or unknown.
func (s *survey) limit(name partitionName) int64 {
	p := s.named[name.topic]
	source, copied := p.source.partition(name.number), p.copy.partition(name.number)
	switch {
	case source == nil || copied == nil:
	case p.state == Promoted && int(name.number) < len(p.promotion.Ends):
		return p.promotion.Ends[name.number]
	case p.state == Copying && source.start != unknown && copied.end >= source.start:
		return copied.end
	}
	return unknown
}
