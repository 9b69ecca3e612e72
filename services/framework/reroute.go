package framework

import (
	"slices"
	"time"
)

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
	read := c.sources[topic][eventType]
	c.sources[topic][eventType] = func(key string, data []byte) (routed, error) {
		to, err := read(key, data)
		if isDecoded := to.declared != nil; isDecoded && err != nil {
			to.failure, err = err, nil
		}
		return to, err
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
func (d *Definition) reroute(in *Input) error {
	to, ok := in.Data.(routed)
	for _, route := range slices.Backward(d.routes[in.reaction()]) {
		if ok && !in.record.Time.Before(route.from) {
			chosen := to
			err := route.choose(in.Stream, &chosen)
			in.Data = chosen
			return err
		}
	}
	return to.failure
}

func (d *Definition) hasRoute(id routeID) bool {
	return slices.ContainsFunc(d.routes[id.reaction], func(r reroute) bool { return r.from.Equal(id.From) })
}
