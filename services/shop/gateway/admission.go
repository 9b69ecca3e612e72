package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

const (
	watchPeriod = time.Second
	degradedLag = 5.0  // lag in seconds above which accepted orders are marked as degraded
	maxLag      = 60.0 // lag in seconds above which orders are rejected
	lagMaxAge   = 10 * time.Second
)

// monitor checks the services that admission and failover depend on, until ctx ends.
func (g *Gateway) monitor(ctx context.Context) {
	ticker := time.NewTicker(watchPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		var order, payment []framework.Status
		var wait sync.WaitGroup
		for name, service := range g.services {
			switch {
			case name == event.Order:
				wait.Go(func() { order = service.check(ctx) })
			case name == event.Payment:
				wait.Go(func() { payment = service.check(ctx) })
			case len(service.clients) > 1:
				wait.Go(func() { service.check(ctx) })
			}
		}
		wait.Wait()
		g.mu.Lock()
		g.lag, g.lagCheckedAt = backlog(order, payment), g.config.Now()
		g.mu.Unlock()
	}
}

// backlog returns the seconds that a new order would wait. An unreachable instance adds nothing,
// because the log keeps its orders.
func backlog(order, payment []framework.Status) (seconds float64) {
	anyReady := slices.ContainsFunc(order, isReady)
	for _, s := range order {
		if isReady(s) || !anyReady { // An instance that is still joining holds up no order.
			seconds = max(seconds, s.LagSeconds)
		}
	}
	for _, s := range payment {
		// After an outage, the lag is as long as the outage however fast payment catches up. It
		// therefore only marks orders as degraded, and the wait for a free call decides on admission.
		seconds = max(seconds, min(s.LagSeconds, maxLag), s.QueuedSeconds)
	}
	return seconds
}

// currentLag returns the last backlog in seconds, or 0 if that value is old.
func (g *Gateway) currentLag() float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.config.Now().Sub(g.lagCheckedAt) > lagMaxAge {
		return 0
	}
	return g.lag
}
