package framework

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
)

// rerouteNotice is the time that running instances get to learn of a Reroute.
const rerouteNotice = 10 * time.Second

// Reroute changes the streams that an On or OnEach chooses, for the records whose timestamps are at or
// after a fixed time. Earlier records keep their streams, because they may be read again. For that
// reason, the call stays in all later releases.
//
// Choose a time by which every instance will run this release. If instances with and without the call
// still run then, the first to read such a record continues, and those of the other kind exit.
func Reroute[S, E any, R string | []string](c *Entity[S], topic, eventType string, from time.Time, streams func(key string, e E) R) {
	r := reaction{Topic: topic, Type: eventType}
	switch earlier := c.routes[r]; {
	case c.sources[topic][eventType] == nil || streams == nil:
		mistake("Reroute needs a function, and comes after the On for type %q of topic %s", eventType, topic)
	case from != from.Round(0): // Only a reading of the clock has a monotonic part.
		mistake("Reroute needs a fixed time: with time.Now, each instance would have another one")
	case len(earlier) > 0 && !from.After(earlier[len(earlier)-1].from):
		mistake("declare the calls of Reroute for type %q in the order of their times", eventType)
	}
	c.routers = append(c.routers, streams)
	c.routes[r] = append(c.routes[r], reroute{from.UTC(), func(key string, to *routed) (err error) {
		defer recoverRouting(&err)
		e, err := unmarshal[E](eventType, to.data)
		if err != nil {
			return err
		}
		switch chosen := any(streams(key, e)).(type) {
		case string:
			to.target, to.targets = chosen, nil
		case []string:
			to.target, to.targets = "", distinctStreams(chosen)
		}
		return nil
	}})
}

// A reroute is one call of Reroute.
type reroute struct {
	from   time.Time
	choose func(key string, to *routed) error
}

// reroute gives an input the streams of the newest route that applies to it.
func (d *Definition) reroute(in *Input) (err error) {
	for _, route := range slices.Backward(d.routes[in.reaction()]) {
		if to, ok := in.Data.(routed); ok && !in.record.Time.Before(route.from) {
			err = route.choose(in.Stream, &to)
			in.Data = to
			break
		}
	}
	return err
}

// A declaredRoute announces a Reroute to all instances. An instance that reads a record at or after
// its time then votes, by whether it has the route, and the first vote in the log counts.
type declaredRoute struct {
	reaction
	From    time.Time `json:"from"`
	Voter   string    `json:"voter,omitempty"` // unique, so that compaction keeps each vote; "" in the announcement
	Applies bool      `json:"applies,omitempty"`
}

func (r declaredRoute) isSame(other declaredRoute) bool {
	return r.reaction == other.reaction && r.From.Equal(other.From)
}

// declaredRoutes has each route's first vote, or else its announcement. A list is never changed.
type declaredRoutes []declaredRoute

// with returns a copy of the routes with an announcement or a vote.
func (routes declaredRoutes) with(r declaredRoute) declaredRoutes {
	routes = slices.Clone(routes)
	if i := slices.IndexFunc(routes, r.isSame); i < 0 {
		routes = append(routes, r)
	} else if routes[i].Voter == "" {
		routes[i] = r
	}
	return routes
}

func (d *Definition) hasRoute(declared declaredRoute) bool {
	return slices.ContainsFunc(d.routes[declared.reaction], func(r reroute) bool { return r.from.Equal(declared.From) })
}

// checkRoute returns an error if a vote has gone against this release.
func (d *Definition) checkRoute(r declaredRoute) error {
	switch {
	case r.Voter == "" || r.Applies == d.hasRoute(r):
		return nil
	case r.Applies:
		return fmt.Errorf("%s: the reaction to %s has chosen other streams since %s: run a release with that Reroute", d.Name, r.reaction, r.From.Format(time.RFC3339Nano))
	}
	return fmt.Errorf("%s: an instance without the Reroute of %s still ran at %s: give Reroute a time after the end of the deployment", d.Name, r.reaction, r.From.Format(time.RFC3339Nano))
}

// declareRoutes returns the announcements of a reaction's new routes. If the reaction is known, other
// instances may have decided on its inputs up to now.
func (s *session) declareRoutes(of reaction, known bool) (entries []logEntry, err error) {
	d, declared := s.definition, s.shared.declaredRoutes()
	for _, r := range declared {
		if err := d.checkRoute(r); err != nil && r.reaction == of {
			return nil, err
		}
	}
	for _, route := range d.routes[of] {
		r := declaredRoute{reaction: of, From: route.from}
		if slices.ContainsFunc(declared, r.isSame) {
			continue
		}
		if known && route.from.Before(s.now().Add(rerouteNotice)) {
			return nil, fmt.Errorf("%s: it is too late to reroute %s from %s: give Reroute a time after the end of the deployment", d.Name, of, r.From.Format(time.RFC3339Nano))
		}
		entries = append(entries, logEntry{Route: &r})
	}
	return entries, nil
}

// agreeOnRoutes returns once all instances that go on will route an input as this one does.
func (s *session) agreeOnRoutes(ctx context.Context, in *Input) error {
	for i, r := range s.shared.declaredRoutes() {
		if r.reaction != in.reaction() || in.record.Time.Before(r.From) || s.core.tags[r.reaction] == "" {
			continue
		}
		if r.Voter == "" && !s.shared.denied.Load() {
			r.Voter, r.Applies = uuid.NewString(), s.definition.hasRoute(r)
			if err := s.awaitPublished(ctx, []logEntry{{Route: &r}}); err != nil {
				return err
			}
			if err := s.awaitCheckpoints(ctx); err != nil {
				return err
			}
			r = s.shared.declaredRoutes()[i]
		}
		if err := s.definition.checkRoute(r); err != nil {
			return err
		}
	}
	return nil
}
