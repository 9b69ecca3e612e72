package routing

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	// lease is how long an instance applies a rule before it checks for a change.
	lease = 5 * time.Second
	// notice is how long a change waits for all leases to end.
	notice = lease + time.Second
	// RequestTimeout lets the caller say why it waits, since the client retries until its context ends.
	RequestTimeout = 5 * time.Second

	eventSource = "/services/routing"
)

// ErrDeleted says that the topic has lost what Open found there.
var ErrDeleted = errors.New("the topic of the routes was deleted")

// ErrUnreachable says that no node has responded over HTTP.
var ErrUnreachable = errors.New("no node responds over HTTP (see --http)")

// A Reaction is what one release declares.
type Reaction struct {
	Topic string
	Rule  Rule
}

// Config describes a service to Open.
type Config struct {
	Client *client.Client
	Logger *slog.Logger
	// Topic has the routes.
	Topic string
	// ServiceID is the id of the service's own topic. Routes end with the streams that they lead to.
	ServiceID string
	// MustExist keeps Open from creating the topic.
	MustExist bool
	// Reactions are by name.
	Reactions map[string]Reaction
}

// A plan says how the inputs of one reaction get their streams.
type plan struct {
	// Rule is that of the first release with the reaction.
	Rule Rule `json:"rule,omitzero"`
	// Recorded says that each input's route is stored. It never becomes false again.
	Recorded bool `json:"recorded,omitempty"`
	// End is set once the rule has changed.
	End *ruleEnd `json:"end,omitempty"`
}

// A ruleEnd bounds the inputs that may have followed a rule without a stored route.
type ruleEnd struct {
	TopicID string         `json:"topicId"`
	Offsets client.Offsets `json:"offsets"`
}

// plans is the data of each event in the service's stream of plans. The newest one counts.
type plans struct {
	// ID starts the key of each block of routes.
	ID        string          `json:"id"`
	Reactions map[string]plan `json:"reactions"`

	version client.Expected
	read    time.Time
}

// A Log is the routes of one service. It is safe for concurrent use.
type Log struct {
	config Config
	plans  atomic.Pointer[plans]
}

// Open creates the topic and declares the reactions. It takes a few seconds if a rule has changed.
func Open(ctx context.Context, config Config) (*Log, error) {
	l := &Log{config: config}
	ids, err := config.Client.TopicIDs(ctx, config.Topic)
	if err == nil && ids[config.Topic] == "" { // Using an existing topic needs no permission to create it.
		if config.MustExist {
			return nil, errors.New("it was deleted, so parked inputs may lose their streams: run the release that parked them, and create it with eventstore.enable=true")
		}
		err = config.Client.CreateTopics(ctx, client.EventStoreTopic(config.Topic, 1))
	}
	if err != nil {
		return nil, err
	}
	err = l.update(ctx, func(all *plans) {
		for name, r := range config.Reactions {
			p, known := all.Reactions[name]
			if !known {
				p.Rule = r.Rule
			}
			p.Recorded = p.Recorded || r.Rule.isFunction() || r.Rule != p.Rule
			all.Reactions[name] = p
		}
	})
	if err == nil {
		err = l.endRules(ctx)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// endRules ends the rules that this release has changed. An instance reads its inputs before it checks
// its lease, so all inputs without a stored route are in the log when the notice is over.
func (l *Log) endRules(ctx context.Context) error {
	over := time.Now().Add(notice)
	ends := map[string]*ruleEnd{}
	for name, r := range l.config.Reactions {
		if p := l.plans.Load().Reactions[name]; p.Rule.isFunction() || p.Rule == r.Rule || p.End != nil {
			continue
		}
		l.config.Logger.Warn("a reaction chooses its streams in a new way, which applies to the records that are written after this wait", "reaction", name, "wait", notice)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(time.Until(over)):
		}
		var err error
		if ends[name], err = l.endOf(ctx, r.Topic); err != nil {
			// Only the text is kept, because a denial is not about the topic of the routes.
			return errors.New("find the end of topic " + r.Topic + ": " + err.Error())
		}
	}
	if len(ends) == 0 {
		return nil
	}
	return l.update(ctx, func(all *plans) {
		for name, p := range all.Reactions {
			if p.End == nil {
				p.End = ends[name]
				all.Reactions[name] = p
			}
		}
	})
}

// endOf takes a topic for missing only if two requests say so, since one node may lag behind.
func (l *Log) endOf(ctx context.Context, topic string) (*ruleEnd, error) {
	ids, err := l.config.Client.TopicIDs(ctx, topic)
	if err != nil {
		return nil, err
	}
	offsets, err := l.config.Client.EndOffsets(ctx, topic)
	switch {
	case ids[topic] != "":
	case client.IsUnknownTopic(err):
		err = nil
	case err == nil:
		err = errors.New("not all nodes know it yet")
	}
	return &ruleEnd{ids[topic], offsets}, err
}

// ID changes when the routes are lost, or the service starts over.
func (l *Log) ID() string { return l.plans.Load().ID }

func (l *Log) planStream() *client.Stream {
	return l.config.Client.Stream(l.config.Topic, "plans/"+l.config.ServiceID)
}

// read returns the newest plans.
func (l *Log) read(ctx context.Context) (*plans, error) {
	all := &plans{ID: rand.Text()[:8], Reactions: map[string]plan{}, version: client.ExpectNone, read: time.Now()}
	known := l.plans.Load()
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	events, _, err := l.planStream().Read(ctx, client.ReadRequest{FromEnd: true, Backward: true, Limit: 1})
	var rejection *client.StatusError
	isFromNode := errors.As(err, &rejection) && rejection.Status < http.StatusBadGateway // The others may be a proxy's.
	if err != nil && !isFromNode && !errors.Is(err, client.ErrStreamNotFound) {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if len(events) > 0 {
		all.version, err = client.Expected(events[0].Version), json.Unmarshal(events[0].Data, all)
	}
	isGone := known != nil && client.IsUnknownTopic(err)
	switch {
	case rejection != nil && rejection.Kind == "not-event-store":
		return nil, errors.New("it is not an event store: set eventstore.enable=true on it")
	case err != nil && !isGone && !errors.Is(err, client.ErrStreamNotFound):
		return nil, fmt.Errorf("read the plans: %w", err)
	case known != nil && (known.ID != all.ID || known.version > all.version):
		return nil, ErrDeleted
	}
	return all, nil
}

// update changes the newest plans, and starts over if another instance was faster.
func (l *Log) update(ctx context.Context, change func(*plans)) error {
	for {
		all, err := l.read(ctx)
		if err != nil {
			return err
		}
		reactions := maps.Clone(all.Reactions)
		if change(all); !maps.Equal(reactions, all.Reactions) {
			e := client.Event{ID: rand.Text(), Type: "plans", Source: eventSource}
			if e.Data, err = json.Marshal(all); err == nil {
				_, err = l.planStream().Append(ctx, all.version, e)
				all.version++
			}
		}
		if err == nil {
			l.plans.Store(all)
		}
		if !isConflict(err) {
			return err
		}
	}
}

// leased returns plans that were the newest less than a lease ago. It asks both clocks, since the
// monotonic one may stop while a machine is suspended.
func (l *Log) leased(ctx context.Context) (*plans, error) {
	if all := l.plans.Load(); max(time.Since(all.read), time.Since(all.read.Round(0))) < lease {
		return all, nil
	}
	all, err := l.read(ctx)
	if err == nil {
		l.plans.Store(all)
	}
	return all, err
}

// FixedRules returns the rules of the reactions without stored routes, by name. They give the streams of all inputs
// that the log had before the call, for all instances, now and later.
func (l *Log) FixedRules(ctx context.Context) (map[string]Rule, error) {
	all, err := l.leased(ctx)
	if err != nil {
		return nil, err
	}
	rules := map[string]Rule{}
	for name := range l.config.Reactions {
		if p := all.Reactions[name]; !p.Recorded {
			rules[name] = p.Rule
		}
	}
	return rules, nil
}

func isConflict(err error) bool {
	var conflict *client.ConflictError
	return errors.As(err, &conflict)
}
