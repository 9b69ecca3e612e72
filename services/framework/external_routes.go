package framework

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const queryTimeout = 10 * time.Second

// externalSession returns the current session of an External if it has caught up, and else the reason.
func (s *Service) externalSession() (*session, error) {
	s.mu.RLock()
	current := s.session
	s.mu.RUnlock()
	if current == nil || !current.ready.Load() {
		return nil, cmp.Or(s.Ready(), ErrNotReady)
	}
	return current, nil
}

func (a *routes) queries(read gatekeeper.Permission) (all []route) {
	for _, q := range a.definition.external.queries {
		all = append(all, route{http.MethodGet, q.path, read, func(r *web.Request) error { return a.query(r, q) }})
	}
	return all
}

// query responds with the result of a query, which is at least as new as the request's Consistency-Token.
func (a *routes) query(r *web.Request, q externalQuery) error {
	current, err := a.service.externalSession()
	if err != nil {
		return unavailableProblem(err)
	}
	return a.read(r, "", func(local *state.Tx) (value any, err error) {
		ctx, cancel := context.WithTimeout(r.Context(), queryTimeout)
		defer cancel()
		err = current.store.(*externalStore).database.Read(ctx, local.Folded(), func(tx any) (err error) {
			value, err = q.run(ctx, tx, r)
			return err
		})
		if errors.Is(err, external.ErrUnavailable) {
			err = web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
		}
		return value, err
	})
}
