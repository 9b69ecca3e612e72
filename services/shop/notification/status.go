package notification

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// describeTimeout is shorter than the gateway waits for a status.
const describeTimeout = 1500 * time.Millisecond

// Routes returns all routes.
func (s *Service) Routes() []string { return s.web.Routes() }

func (s *Service) addRoutes() {
	ok := func(r *web.Request) error { return r.JSON(http.StatusOK, map[string]string{"status": "ok"}) }
	s.web.Handle(http.MethodGet, "/healthz", ok)
	s.web.Handle(http.MethodGet, "/readyz", func(r *web.Request) error {
		if err := s.ready(r.Context()); err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "%v", err)
		}
		return ok(r)
	})
	s.web.HandleMetrics(event.Notification, s.ready)
	s.web.Handle(http.MethodGet, "/ops/status", func(r *web.Request) error { return r.JSON(http.StatusOK, s.status(r.Context())) })
}

func (s *Service) ready(ctx context.Context) error {
	if status := s.status(ctx); status.State != "ready" {
		return errors.New(status.Detail)
	}
	return nil
}

// status reports the backlog of the whole queue as the lag.
func (s *Service) status(ctx context.Context) framework.Status {
	status := framework.Status{Service: event.Notification, Address: s.config.Address, State: "waiting", Detail: *s.waiting.Load(), LagEvents: -1}
	if status.Detail != "" {
		return status
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	queue, err := s.config.Client.Queue(Queue).Describe(ctx)
	if err != nil {
		status.Detail = "the log does not describe the queue"
		return status
	}
	status.State, status.LagEvents, status.LagSeconds = "ready", queue.Backlog, float64(queue.OldestAgeMs)/1000
	switch {
	case queue.Problem != "":
		status.Detail = queue.Problem
	case s.failing.Load() && queue.Backlog > 0:
		status.Detail = "its last mail failed and will be retried; check the mail server"
	case queue.DeadLetters > 0:
		status.Detail = fmt.Sprintf("has dead letters (%d); see 'stela queue redrive %s'", queue.DeadLetters, Queue)
	}
	return status
}
