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
)

// A group is what one cluster has reported about a consumer group.
type group struct {
	hasMembers bool
	offsets    map[partitionName]commit
	pending    []partitionName // An open transaction is about to change their offsets.
	err        error
}

type commit struct {
	offset   int64
	metadata string
}

// groups returns the groups that it has found even if a broker did not respond.
func (c *cluster) groups(ctx context.Context, selects func(string) bool) (map[string]group, error) {
	listing, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	listed, err := c.admin.ListGroups(listing)
	maps.DeleteFunc(listed, func(name string, g kadm.ListedGroup) bool {
		return !selects(name) || !slices.Contains([]string{"", "consumer", "streams"}, g.ProtocolType)
	})
	groups, fetchErr := c.fetchGroups(ctx, listed)
	if err != nil {
		return groups, fmt.Errorf("list the groups of %s: %w", c.name, err)
	}
	return groups, fetchErr
}

func (c *cluster) fetchGroups(ctx context.Context, listed kadm.ListedGroups) (groups map[string]group, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	groups = map[string]group{}
	for name, fetched := range c.admin.FetchManyOffsets(ctx, listed.Groups()...) {
		if errors.Is(fetched.Err, kerr.GroupIDNotFound) {
			continue
		}
		g := group{hasMembers: !slices.Contains([]string{"", "Empty", "Dead"}, listed[name].State), offsets: map[partitionName]commit{}, err: fetched.Err}
		fetched.Fetched.Each(func(o kadm.OffsetResponse) {
			if errors.Is(o.Err, kerr.UnstableOffsetCommit) {
				g.pending = append(g.pending, partitionName{o.Topic, o.Partition})
			} else if g.err = cmp.Or(g.err, o.Err); o.At >= 0 {
				g.offsets[partitionName{o.Topic, o.Partition}] = commit{o.At, o.Metadata}
			}
		})
		if groups[name] = g; !isRejection(g.err) {
			err = cmp.Or(err, g.err)
		}
	}
	if err != nil {
		err = fmt.Errorf("fetch the groups' offsets in %s: %w", c.name, err)
	}
	return groups, err
}

// A groupSurvey has the groups of both clusters.
type groupSurvey struct {
	source, target map[string]group
	err            error // why groups may be missing
}

func (l *Link) surveyGroups(ctx context.Context, selects func(string) bool) *groupSurvey {
	s := &groupSurvey{}
	if s.target, s.err = l.target.groups(ctx, selects); s.err != nil {
		return s
	}
	s.source, s.err = l.source.groups(ctx, selects)
	// No node lists a group whose coordinator changes between their responses. It would look new and
	// be rewound, so only its coordinator may say that it has no offsets.
	unlisted := kadm.ListedGroups{}
	for name := range s.source {
		if _, listed := s.target[name]; !listed {
			unlisted[name] = kadm.ListedGroup{Group: name}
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
func (l *Link) surveySelectedGroups(ctx context.Context) (s *groupSurvey, unmatched []string) {
	var listed []string
	s = l.surveyGroups(kadm.RequireStable(ctx), func(name string) bool {
		listed = append(listed, name)
		return l.config.Groups.selects(name)
	})
	if s.err == nil {
		unmatched = l.config.Groups.unmatched(listed)
	}
	return s, unmatched
}

// needs reports whether the records between a copy's end and its source's start are a loss. They are
// not if the copy is new, or if all of their groups have consumed them in the source. Kafka Streams
// deletes such records from its repartition topics.
func (s *groupSurvey) needs(source, copied *partition) bool {
	sides, readers := []map[string]group{s.target}, 0
	if copied.end > 0 {
		sides = append(sides, s.source)
	}
	for _, groups := range sides {
		for name, g := range groups {
			if _, reads := g.offsets[source.partitionName]; !reads || s.hasAbandoned(name, copied) {
				continue
			}
			if readers++; s.source[name].offsets[source.partitionName].offset < source.start {
				return true
			}
		}
	}
	return readers == 0 && copied.end > 0
}

// hasAbandoned reports whether a group's offset was out of range in both clusters even before the
// deletion. Most clusters have such groups, which nobody would move.
func (s *groupSurvey) hasAbandoned(name string, copied *partition) bool {
	source, target := s.source[name], s.target[name]
	return !target.hasMembers && max(source.offsets[copied.partitionName].offset, target.offsets[copied.partitionName].offset) < copied.start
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

// withoutLate moves an offset of the source back to the promotion, since Stela never gets later records.
func (s *survey) withoutLate(name partitionName, offset int64) int64 {
	if limit := s.limit(name); limit != unknown && s.named[name.topic].state == Promoted {
		return min(offset, limit)
	}
	return offset
}

// compare returns the state of each group that has offsets in the surveyed topics.
func (s *groupSurvey) compare(topics *survey) []GroupStatus {
	statuses := []GroupStatus{}
	for _, name := range slices.Sorted(maps.Keys(s.source)) {
		source, target := s.source[name], s.target[name]
		pending := slices.ContainsFunc(source.pending, func(p partitionName) bool { return topics.named[p.topic] != nil })
		status, reads, behind, ahead := GroupStatus{Group: name, State: GroupEqual}, pending, false, false
		for p, want := range source.offsets {
			if have, ok := target.offsets[p]; topics.named[p.topic] != nil {
				want.offset = topics.withoutLate(p, want.offset)
				status.Behind += max(want.offset-have.offset, 0)
				reads, behind, ahead = true, behind || !ok || have != want && have.offset <= want.offset, ahead || have.offset > want.offset
			} else if !ok && topics.source.topics[p.topic] != nil && !slices.Contains(status.LeftOut, p.topic) {
				status.LeftOut = append(status.LeftOut, p.topic)
			}
		}
		slices.Sort(status.LeftOut)
		switch err := cmp.Or(source.err, target.err); {
		case err != nil:
			status.State, status.Problem = GroupBehind, err.Error()
		case !reads:
			continue
		case source.hasMembers && target.hasMembers:
			status.State, status.Problem = GroupMoved, "the group has members in both clusters, which process the same records; stop those in the source"
		case target.hasMembers:
			status.State = GroupMoved
		case source.hasMembers || pending:
			status.State = GroupActive
		case behind:
			status.State = GroupBehind
		case len(status.LeftOut) > 0:
			status.State = GroupPartial
		case ahead:
			status.State = GroupAhead
		}
		statuses = append(statuses, status)
	}
	return statuses
}

// A groupCopy remembers the offsets of a group that the link has dealt with. It acts only when they
// change, and thus leaves alone what happens to the group in Stela.
type groupCopy struct {
	name   string
	copied map[partitionName]commit
	err    error // of the last round
}

func (g *groupCopy) update(ctx context.Context, stela *cluster, topics *survey, source, target group) error {
	if source.err != nil || target.err != nil || len(target.pending) > 0 {
		return nil // compare reports these errors.
	}
	var offsets kadm.Offsets
	copied := maps.Clone(g.copied)
	for p, original := range source.offsets {
		if topics.named[p.topic] == nil || topics.limit(p) == unknown {
			continue
		}
		want := commit{min(original.offset, topics.limit(p)), original.metadata}
		have, exists := target.offsets[p]
		previous, seen := g.copied[p]
		advanced, rewound := want.offset >= have.offset && (!seen || want != previous), original.offset < previous.offset
		if !target.hasMembers && (!exists || have != want && (advanced || rewound)) {
			// The source's leader epoch would make Java's consumer wait for ever, or start over.
			offsets.Add(kadm.Offset{Topic: p.topic, Partition: p.number, At: want.offset, LeaderEpoch: -1, Metadata: want.metadata})
		}
		// What the source consumes while the group is in both clusters is copied once it has left Stela.
		if !target.hasMembers || have.offset >= want.offset {
			copied[p] = want
		}
	}
	if len(offsets) > 0 {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		if err := stela.admin.CommitAllOffsets(ctx, g.name, offsets); err != nil {
			return fmt.Errorf("commit its offsets in Stela: %w", err)
		}
	}
	g.copied = copied
	return nil
}
