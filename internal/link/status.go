package link

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// A State says how far a topic has moved.
type State string

// The states of a topic.
const (
	Unlinked    State = "unlinked"    // It has no copy yet.
	Copying     State = "copying"     // Its copy is closed, and a running link fills it.
	Stalled     State = "stalled"     // It is behind, and makes no progress.
	Stopped     State = "stopped"     // It cannot go on until its problem is solved.
	Unavailable State = "unavailable" // A cluster did not describe it.
	Promoted    State = "promoted"    // Its copy is open.
)

// A Status describes a migration.
type Status struct {
	At     time.Time     `json:"at"`
	Topics []TopicStatus `json:"topics"`
	Groups []GroupStatus `json:"groups"`
	// Unmatched are the patterns that match no topic of the source.
	Unmatched []string `json:"unmatched,omitempty"`
	// UnmatchedGroups are the patterns that match no group. Promote does not report them.
	UnmatchedGroups []string `json:"unmatchedGroups,omitempty"`

	target string // the ID of the Stela cluster
}

// A TopicStatus describes a topic. It counts offsets, which include gaps and transaction markers.
type TopicStatus struct {
	Topic      string `json:"topic"`
	State      State  `json:"state"`
	Partitions int    `json:"partitions"`
	Copied     int64  `json:"copied"`
	Behind     int64  `json:"behind"`
	Late       int64  `json:"late"` // written to the source after the promotion
	Problem    string `json:"problem,omitempty"`
	// Replaces says that Stela has an unwritten topic with this name, which Run deletes.
	Replaces bool `json:"replaces,omitempty"`
}

// Status compares the clusters, and changes nothing. It does not need a running link. It waits until
// each partition that is behind has moved or is stalled.
func (l *Link) Status(ctx context.Context) (*Status, error) {
	// An election during the comparison makes a healthy topic look unavailable.
	const attempts = 3
	isUnavailable := func(p *pair) bool { return p.status().State == Unavailable }
	for attempt, began := 1, time.Now(); ; attempt++ {
		s, err := l.compareTopics(ctx)
		if err != nil {
			return nil, err
		}
		if attempt == attempts || time.Since(began) > requestTimeout || !slices.ContainsFunc(s.pairs, isUnavailable) || sleep.For(ctx, roundInterval/2) != nil {
			return l.statusWithGroups(ctx, s)
		}
	}
}

func (l *Link) compareTopics(ctx context.Context) (*survey, error) {
	s, err := l.surveyProgress(ctx)
	if err != nil {
		return nil, err
	}
	inParallel(l.describeSources(ctx, s.in(Unlinked)), func(p *pair) { p.fail(l.checkCreation(ctx, s, p)) })
	var tails []*tail
	for _, p := range s.in(Copying) {
		for source, copied := range p.partitions {
			tails = append(tails, &tail{pair: p, source: source, copied: copied, end: copied.end})
		}
		if p.mayLackTombstones() {
			p.fail(l.compareKeys(ctx, p))
		}
	}
	l.compareTails(ctx, tails)
	return s, nil
}

// statusWithGroups returns a status even with an error, which says why groups may be missing.
func (l *Link) statusWithGroups(ctx context.Context, s *survey) (*Status, error) {
	groups, unmatched := l.surveySelectedGroups(ctx, s)
	status := s.status(l.config.Topics)
	status.Groups, status.UnmatchedGroups = l.compareGroups(ctx, groups, s), unmatched
	return status, groups.err
}

// Progress returns the status as of Run's last round, or nil, and the bytes that the link has written.
func (l *Link) Progress() (latest *Status, copiedBytes int64) {
	return l.latest.Load(), l.copiedBytes.Load()
}

func (s *survey) status(filter Filter) *Status {
	status := &Status{At: s.began, target: s.target.id, Topics: []TopicStatus{}, Unmatched: filter.unmatched(slices.Collect(maps.Keys(s.source.topics)))}
	for _, p := range s.pairs {
		status.Topics = append(status.Topics, p.status())
	}
	return status
}
