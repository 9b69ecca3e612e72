package framework

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
)

// A release announces each Reroute in the checkpoint topic. An instance that reads a record at or after
// that time then votes, by whether it has the route, and the first valid vote in the log counts.

const (
	// rerouteNotice is the least time between an announcement and its route.
	rerouteNotice = 10 * time.Second
	// routeLease is how long an instance relies on the announcements that it has read. The rest of the
	// notice allows for clocks that differ.
	routeLease = rerouteNotice / 2
)

// A routeID names a call of Reroute or, with the zero time, the reaction as a whole.
type routeID struct {
	reaction
	From time.Time `json:"from,omitzero"` // in UTC, so that ids can be compared
}

func (id routeID) time() string { return id.From.Format(time.RFC3339Nano) }

// A routeVote settles one route. It is void if the voter has lost on another one, or two releases could
// each win once and leave none that may run.
type routeVote struct {
	routeID
	ID    string    `json:"id"` // unique, so that compaction keeps each vote
	Has   []routeID `json:"has"`
	Lacks []routeID `json:"lacks"`
}

type declaredRoute struct {
	routeID
	settled, applies bool
}

// declaredRoutes are all announced routes. A list is never changed, so it can be read without a lock.
type declaredRoutes []declaredRoute

func (routes declaredRoutes) index(id routeID) int {
	return slices.IndexFunc(routes, func(r declaredRoute) bool { return r.routeID == id })
}

func (routes declaredRoutes) withRoute(id routeID) declaredRoutes {
	if routes.index(id) >= 0 {
		return routes
	}
	return append(slices.Clip(routes), declaredRoute{routeID: id})
}

func (routes declaredRoutes) withVote(v *routeVote) declaredRoutes {
	if routes.check(v) == nil {
		routes = slices.Clone(routes.withRoute(v.routeID))
		routes[routes.index(v.routeID)] = declaredRoute{v.routeID, true, slices.Contains(v.Has, v.routeID)}
	}
	return routes
}

// check returns an error if a route was settled against a voter.
func (routes declaredRoutes) check(v *routeVote) error {
	for _, r := range routes {
		switch {
		case r.applies && slices.Contains(v.Lacks, r.routeID):
			return fmt.Errorf("the reaction to %s chooses other streams for the records from %s on: run a release with that Reroute", r.reaction, r.time())
		case r.settled && !r.applies && slices.Contains(v.Has, r.routeID):
			return fmt.Errorf("an instance without the Reroute of %s still ran when the records reached %s: give Reroute a later time", r.reaction, r.time())
		}
	}
	return nil
}

// ballot says which of the announced routes this release has. It leaves out those of unknown reactions.
func (s *session) ballot() *routeVote {
	v := &routeVote{}
	for _, r := range s.shared.declaredRoutes() {
		if s.definition.hasRoute(r.routeID) {
			v.Has = append(v.Has, r.routeID)
		} else if s.core.tags[r.reaction] != "" {
			v.Lacks = append(v.Lacks, r.routeID)
		}
	}
	return v
}

func (s *session) checkVotes() error {
	if err := s.shared.declaredRoutes().check(s.ballot()); err != nil {
		return fmt.Errorf("%s: %w", s.definition.Name, err)
	}
	return nil
}

// declareRoutes returns the announcements of a reaction's new routes. If the reaction is known, other
// instances may have decided on its inputs up to now.
func (s *session) declareRoutes(of reaction, known bool) (entries []logEntry, err error) {
	for _, route := range s.definition.routes[of] {
		id := routeID{of, route.from}
		if s.shared.declaredRoutes().index(id) >= 0 {
			continue
		}
		if known && route.from.Before(s.now().Add(rerouteNotice)) {
			return nil, fmt.Errorf("%s: it is too late to reroute %s from %s: give Reroute a time after the end of the deployment", s.definition.Name, of, id.time())
		}
		entries = append(entries, logEntry{Route: &id})
	}
	return entries, nil
}

// agreeOnRoutes returns once all instances that go on will route an input as this one does.
func (s *session) agreeOnRoutes(ctx context.Context, t *term, in *Input) error {
	if s.core.tags[in.reaction()] == "" {
		return nil
	}
	// This uses the wall clock, because the monotonic one may stop while a machine is suspended.
	if now := time.Now().Round(0); now.Sub(t.routesRead).Abs() > routeLease {
		if err := s.awaitCheckpoints(ctx); err != nil {
			return err
		}
		t.routesRead = now
	}
	for _, r := range s.shared.declaredRoutes() {
		if r.reaction != in.reaction() || in.record.Time.Before(r.From) || r.settled && r.applies == s.definition.hasRoute(r.routeID) {
			continue
		}
		if !r.settled && !s.shared.denied.Load() {
			vote := s.ballot()
			vote.routeID, vote.ID = r.routeID, uuid.NewString()
			if err := s.awaitPublished(ctx, []logEntry{{Vote: vote}}); err != nil {
				return err
			}
			if err := s.awaitCheckpoints(ctx); err != nil {
				return err
			}
		}
		if err := s.checkVotes(); err != nil {
			return err
		}
	}
	return nil
}
