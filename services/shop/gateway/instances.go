package gateway

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// instances are the instances of one service. Calls stay with one of them while it works, so that
// consecutive reads do not go back in time.
type instances struct {
	name      string
	optional  bool
	clients   []*web.Client
	preferred atomic.Int64 // an index of clients
}

// do tries the instances in turn until one is available. Every call of the gateway is idempotent.
func (s *instances) do(ctx context.Context, call web.Call) (response web.Response, err error) {
	first := int(s.preferred.Load())
	for i := range s.clients {
		next := (first + i) % len(s.clients)
		response, err = s.clients[next].Do(ctx, call)
		if response.Status != 0 && response.Status != http.StatusServiceUnavailable {
			s.preferred.CompareAndSwap(int64(first), int64(next))
			break
		}
	}
	return response, err
}

// check returns the status of each instance, and moves calls away from one that hangs or lags.
func (s *instances) check(ctx context.Context) []framework.Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	statuses := make([]framework.Status, len(s.clients))
	var wait sync.WaitGroup
	for i, c := range s.clients {
		wait.Go(func() {
			if _, err := c.Do(ctx, web.Call{Path: "/ops/status", Into: &statuses[i]}); err != nil {
				statuses[i] = framework.Status{State: "unreachable", Detail: err.Error(), LagEvents: -1}
			}
			if s.optional && statuses[i].Service != s.name { // It does not run, or something else has its port.
				statuses[i] = framework.Status{}
				return
			}
			statuses[i].Service, statuses[i].Address = s.name, c.Address()
		})
	}
	wait.Wait()
	if ready := slices.IndexFunc(statuses, isReady); ready >= 0 && !isReady(statuses[s.preferred.Load()]) {
		s.preferred.Store(int64(ready))
	}
	return slices.DeleteFunc(statuses, func(status framework.Status) bool { return status.Service == "" })
}

func isReady(s framework.Status) bool { return s.State == "ready" }

func (s *instances) close() {
	for _, c := range s.clients {
		c.Close()
	}
}
