package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/tier"
)

// repairTimeout is longer than a bucket retries a request, so that the client learns of an outage.
const repairTimeout = 2 * blob.RetryFor

// A repair changes objects in the tier or the backup. It can be repeated, and then does what is left.
type repair func(ctx context.Context, name string, flags map[string]bool) (result any, err error)

// repairs serves the repairs of the tier and of the continuous backup.
type repairs struct {
	broker *broker.Broker
	audit  *auditor
}

// serve returns the handler of a repair, which takes one variable of the path unless that is "", and
// some flags. It does not wait until the node is ready, because a full disk may be waiting for the repair.
func (s *repairs) serve(run repair, variable string, flagNames ...string) httpserver.Handler {
	return func(r *httpserver.Request) error {
		query, err := parseQuery(r.HTTP.URI().QueryString(), flagNames...)
		if err != nil {
			return badRequest("%v", err)
		}
		name, flags, details := "", map[string]bool{}, map[string]any{}
		for flag, value := range query {
			if value != "true" && value != "false" {
				return badRequest("%s must be true or false", flag)
			}
			flags[flag], details[flag] = value == "true", value == "true"
		}
		if variable != "" {
			name = r.Variable(variable)
			details[variable] = fmt.Sprintf("%.200s", name)
		}
		if err := s.broker.CheckQuorum(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(r.Unlimited(), repairTimeout)
		defer cancel()
		result, err := run(ctx, name, flags)
		err = repairProblem(ctx, err)
		if s.audit.recordChange(r, access.Alter, access.TheCluster, details, err); err != nil {
			return err
		}
		return respondValue(r, result)
	}
}

func repairProblem(ctx context.Context, err error) error {
	switch rejection, rejected := errors.AsType[tier.Rejection](err); {
	case err == nil || errors.Is(err, apierr.ErrLeaderNotAvailable):
		return err
	case ctx.Err() != nil:
		return afterEffect(newProblem(fasthttp.StatusGatewayTimeout, "outcome-unknown", "the repair is unfinished", "the store needs more time; repeat the request to continue"))
	case rejected:
		return newProblem(fasthttp.StatusConflict, "change-refused", "the repair is not possible", "%v", rejection)
	}
	return afterEffect(newProblem(fasthttp.StatusGatewayTimeout, "storage", "the repair is unfinished", "%v; remove that cause, and try again", err))
}
