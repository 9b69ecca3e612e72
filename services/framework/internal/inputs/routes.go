package inputs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/routing"
)

const (
	retryBackoff = 250 * time.Millisecond
	// probeTimeout bounds the request that tells an outage of the cluster from one of HTTP.
	probeTimeout = 2 * time.Second
)

// A Session is what Routes needs of the service that runs it.
type Session interface {
	// Announced returns the routes that the checkpoint topic names, or nil. Announce stores them there.
	Announced() *checkpoints.Routes
	Announce(ctx context.Context, routes checkpoints.Routes) error
	// Stall tells the operator why inputs wait, for some time longer than usual. Resume ends that.
	Stall(reason string, longer time.Duration)
	Resume()
	// Warn keeps a lasting limitation for the status.
	Warn(detail string)
	// Restart returns the error that ends the session and starts the next one.
	Restart(reason string) error
}

// Routes gives inputs the streams on which all instances agree. It waits out the failures of the topic that stores them.
type Routes struct {
	session Session

	// These fields are final once Open has returned.
	config routing.Config
	log    *routing.Log // nil without reactions or permissions
	cohort string
}

// NewRoutes returns routes that store nothing until they are opened.
func NewRoutes(session Session) *Routes { return &Routes{session: session} }

// Open opens the topic of the routes. Earlier releases could do without permissions for it, and mostly without HTTP, so
// a service that has never had routes goes on without them. identity is that of the instance's directory.
func (r *Routes) Open(ctx context.Context, config routing.Config, identity string) (err error) {
	announced := r.session.Announced()
	config.MustExist = announced != nil && announced.TopicID == config.ServiceID
	r.config, r.cohort = config, identity // Without stored routes, no other instance is known to agree.
	defer r.session.Resume()
	for lacksHTTP := false; ; {
		switch r.log, err = routing.Open(ctx, config); {
		case err == nil:
			r.cohort = r.log.ID()
			return r.announce(ctx)
		case r.session.Announced() != nil:
		case client.IsDenied(err):
			r.runWithout(err, r.advice())
			return nil
		case errors.Is(err, routing.ErrUnreachable) && lacksHTTP:
			r.runWithout(err, "give --http the addresses of the nodes")
			return nil
		}
		if lacksHTTP = errors.Is(err, routing.ErrUnreachable); lacksHTTP {
			end, outage := r.end(ctx)
			lacksHTTP = outage == nil && end.Events() == 0 // The announcement goes when the checkpoints are deleted.
		}
		if err := r.pause(ctx, err); err != nil {
			return err
		}
	}
}

// AreStored reports whether the routes are in the log.
func (r *Routes) AreStored() bool { return r.log != nil }

// ID returns the id of the stored routes, or "".
func (r *Routes) ID() string {
	if r.log == nil {
		return ""
	}
	return r.log.ID()
}

// Cohort returns a text that is the same for all instances that are known to choose the same streams.
func (r *Routes) Cohort() string { return r.cohort }

// FixedRules returns the reactions whose rules give the streams of all inputs that the log had before the call. The
// routes must be stored.
func (r *Routes) FixedRules(ctx context.Context) (rules map[string]routing.Rule, err error) {
	err = r.retry(ctx, func() error { rules, err = r.log.FixedRules(ctx); return err })
	return rules, err
}

// NewRouter returns a function for one goroutine, which gives inputs the streams that count.
func (r *Routes) NewRouter() func(context.Context, []*routing.Input) error {
	router := r.log.Router()
	return func(ctx context.Context, inputs []*routing.Input) error {
		switch {
		case len(inputs) == 0:
		case r.log != nil:
			return r.retry(ctx, func() error { return router.Route(ctx, inputs) })
		case r.session.Announced() != nil: // The next session opens the topic too.
			return r.session.Restart("another instance has begun to store routes")
		}
		return nil
	}
}

func (r *Routes) announce(ctx context.Context) error {
	now := checkpoints.Routes{ID: r.log.ID(), TopicID: r.config.ServiceID}
	if before := r.session.Announced(); before != nil && *before == now {
		return nil
	}
	return r.session.Announce(ctx, now)
}

func (r *Routes) runWithout(cause error, advice string) {
	detail := "instances cannot divide the inputs, nor change their streams: " + advice + ", and restart"
	r.session.Warn(detail)
	r.config.Logger.Warn("the routes of inputs are not stored", "detail", detail, "error", cause)
}

// retry repeats a request about the routes until it succeeds, or the session has to end. An instance
// that has lost only HTTP starts over, which leaves its partitions to the others.
func (r *Routes) retry(ctx context.Context, request func() error) error {
	err := request()
	if err != nil {
		defer r.session.Resume()
	}
	for lacksHTTP := false; err != nil; err = request() {
		again := lacksHTTP
		if lacksHTTP = errors.Is(err, routing.ErrUnreachable); lacksHTTP {
			_, outage := r.end(ctx)
			lacksHTTP = outage == nil
		}
		if lacksHTTP && again {
			return r.session.Restart("the nodes do not respond over HTTP")
		}
		if err := r.pause(ctx, err); err != nil {
			return err
		}
	}
	return nil
}

// end uses the Kafka API, so it tells an outage of the cluster from one of HTTP.
func (r *Routes) end(ctx context.Context) (client.Offsets, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return r.config.Client.EndOffsets(ctx, r.config.Topic)
}

func (r *Routes) advice() string {
	return "allow the service's user Create, Read, Write and DescribeConfigs on topic " + r.config.Topic
}

func (r *Routes) pause(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, routing.ErrDeleted):
		return r.session.Restart("topic " + r.config.Topic + " was deleted or replaced")
	case client.IsDenied(err):
		r.session.Stall(r.advice(), 0)
	case ctx.Err() == nil && !client.IsUnknownTopic(err): // The topic has just been created or deleted.
		r.session.Stall(fmt.Sprintf("topic %s cannot be used: %v", r.config.Topic, err), routing.RequestTimeout) // It must outlast the next attempt.
	}
	if sleep.For(ctx, retryBackoff) != nil {
		return context.Cause(ctx)
	}
	return nil
}
