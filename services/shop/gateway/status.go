package gateway

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// A Status is the status of the shop in /v1/status.
type Status struct {
	Status   string             `json:"status"`           // ok or degraded
	Causes   []string           `json:"causes,omitempty"` // why it is degraded
	Log      string             `json:"log"`              // ok, or an error
	Services []framework.Status `json:"services"`         // one for each instance

	Cluster string `json:"cluster,omitempty"` // the ID of the log's cluster, if the log responds
}

// status responds with the status of the log and of each instance.
func (g *Gateway) status(r *web.Request) error {
	status := Status{Status: "ok", Log: "ok"}
	parts := make([][]framework.Status, len(g.names))
	var wait sync.WaitGroup
	for i, name := range g.names {
		wait.Go(func() { parts[i] = g.services[name].check(r.Context()) })
	}
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	if err := g.config.Client.Ping(ctx); err != nil {
		status.Log, status.Causes = err.Error(), []string{"the log is not responding"}
	} else {
		status.Cluster, _ = g.config.Client.ClusterID(ctx) // A cluster that is still forming has none.
		select {
		case <-g.keysReady:
		case <-ctx.Done():
			status.Causes = []string{"the gateway cannot create its key topic and accepts no addresses; see its log"}
		}
	}
	wait.Wait()
	status.Services = slices.Concat(parts...)
	for _, s := range status.Services {
		if cause := trouble(s); cause != "" && !g.services[s.Service].optional {
			status.Causes = append(status.Causes, fmt.Sprintf("%s at %s %s", s.Service, s.Address, strings.TrimSuffix(cause, ": ")))
		}
	}
	if len(status.Causes) > 0 {
		status.Status = "degraded"
	}
	return r.JSON(http.StatusOK, status)
}

// ready responds with 200 if the log responds and the services of this process have caught up.
func (g *Gateway) ready(r *web.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	if err := g.config.Client.Ping(ctx); err != nil {
		return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
	}
	for _, name := range g.config.Local {
		if _, err := g.services[name].do(ctx, web.Call{Path: "/readyz"}); err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "%s: %v", name, err).WithRetryAfter(1)
		}
	}
	return r.JSON(http.StatusOK, map[string]string{"status": "ready"})
}

// trouble says why an instance may hold up orders, or returns "".
func trouble(s framework.Status) string {
	switch {
	case !isReady(s):
		return fmt.Sprintf("is %s: %s", s.State, s.Detail)
	case s.Parked > 0:
		return fmt.Sprintf("has parked events (%d), and their streams wait; see 'shop parked list %s'", s.Parked, s.Service)
	case s.LagEvents < 0:
		return "cannot read the log: " + s.Detail
	case s.LagSeconds > degradedLag:
		return fmt.Sprintf("lags by %.0f seconds: %s", s.LagSeconds, s.Detail)
	}
	return ""
}
