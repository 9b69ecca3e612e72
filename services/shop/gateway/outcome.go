package gateway

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

// The problem types of a submission or a cancellation that fails with 503.
const (
	// ProblemNotStored says that this request had no effect and will have none.
	ProblemNotStored = "urn:stela:problem:not-stored"
	// ProblemOutcomeUnknown says that the command may be in the log, or may still get there.
	ProblemOutcomeUnknown = "urn:stela:problem:outcome-unknown"
)

const (
	// leaderWait outlasts an election, which takes about a second at most. After that time the quorum is
	// probably lost, and the customer should hear so before giving up.
	leaderWait = 1500 * time.Millisecond
	// outageWait replaces leaderWait while commands keep failing. Otherwise they would pile up and reach
	// the recovering log in one burst, just as their customers give up.
	outageWait = 250 * time.Millisecond
)

// writeContext returns the context for storing a command. It ends when the customer leaves, who
// would otherwise get an order that they believe has failed.
func writeContext(r *web.Request) (ctx context.Context, stop func()) {
	ctx, stopWatching := r.WhileConnected()
	ctx, cancel := context.WithTimeout(ctx, appendTimeout)
	return ctx, func() { cancel(); stopWatching() }
}

// appendCommand appends to the stream of an order's commands.
func (g *Gateway) appendCommand(ctx context.Context, order string, expected client.Expected, command client.Event) (client.AppendResult, error) {
	wait := leaderWait
	if failed := g.noLeaderAt.Load(); failed != nil && time.Since(*failed) < leaderWait {
		wait = outageWait
	}
	appended, err := g.config.Client.Stream(event.OrderCommands, order).FailFast(wait).Append(ctx, expected, command)
	if errors.Is(err, client.ErrNotStored) && ctx.Err() == nil { // A customer who leaves early proves no outage.
		g.noLeaderAt.Store(new(time.Now()))
	}
	return appended, err
}

// mayBeStored reports whether the log may have the command after an append that returned err. A
// conflict counts, since the stream's event may be that of an earlier attempt.
func mayBeStored(err error) bool {
	return !errors.Is(err, client.ErrNotStored) && !client.IsUnknownTopic(err)
}

// writeProblem tells the customer what became of a command, if err says that the log is unavailable.
func writeProblem(ctx context.Context, err error, unknown bool) error {
	cause := "the log is not responding"
	switch problem, isProblem := errors.AsType[*web.Problem](err); {
	case isProblem && problem.Status == http.StatusServiceUnavailable:
		cause = problem.Detail
	case err == nil, isProblem:
		return err
	case client.IsUnknownTopic(err):
		cause = "a topic of the shop does not exist"
	case ctx.Err() == nil && !errors.Is(err, client.ErrNotStored):
		return err
	}
	kind, outcome := ProblemNotStored, "this request stored nothing"
	if unknown {
		kind, outcome = ProblemOutcomeUnknown, "the outcome is unknown: send the same request again, it is accepted once"
	}
	problem := web.NewProblem(http.StatusServiceUnavailable, "%s; %s", cause, outcome).WithRetryAfter(1)
	problem.Type = kind
	return problem
}
