package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/tier"
)

// repairTimeout is longer than a bucket retries a request, so that the client learns of an outage.
const repairTimeout = 2 * blob.RetryFor

// A repair changes objects in the tier or the backup. It can be repeated, and then does what is left.
type repair func(ctx context.Context, name string, flags map[string]bool) (result any, err error)

// serveRepair returns the handler of a repair, which takes one variable of the path unless that is "", and
// some flags. It does not wait until the node is ready, because a full disk may be waiting for the repair.
func (s *Server) serveRepair(run repair, variable string, flagNames ...string) httpserver.Handler {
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
		if err := s.config.Broker.CheckQuorum(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(r.Unlimited(), repairTimeout)
		defer cancel()
		result, err := run(ctx, name, flags)
		err = repairProblem(ctx, err)
		if s.recordChange(r, access.Alter, access.TheCluster, details, err); err != nil {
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

func (s *Server) adoptTier(ctx context.Context, _ string, flags map[string]bool) (any, error) {
	return s.config.Broker.Tier().Adopt(ctx, flags["acceptLoss"])
}

func (s *Server) discardSlice(ctx context.Context, key string, _ map[string]bool) (any, error) {
	return map[string]string{"discarded": key}, s.config.Broker.Tier().Discard(ctx, key)
}

func (s *Server) adoptBackup(ctx context.Context, _ string, _ map[string]bool) (any, error) {
	if s.config.Archiver == nil {
		return nil, tier.Reject("this node has no --backup; ask a node that has it")
	}
	adopted, err := s.config.Archiver.Adopt(ctx)
	return map[string]bool{"adopted": adopted}, err
}

func (s *Server) forgetChain(ctx context.Context, chain string, flags map[string]bool) (any, error) {
	if s.config.Archiver == nil {
		return nil, tier.Reject("this node has no --backup; name the chain together with its location")
	}
	return s.config.Archiver.Forget(ctx, backup.Forgetting{Chain: chain, Delete: flags["delete"], WithErased: flags["withErased"]})
}
