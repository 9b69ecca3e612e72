package framework

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/services/web"
)

// scrapeTimeout is how long the status and the metrics of all components wait for the log.
const scrapeTimeout = 2 * time.Second

// A router serves the routes of several components on one listener. It does not change once it serves.
type router struct {
	name     string
	web      *web.Server
	names    []string                          // of the components, in the order of their declaration
	runners  []runner                          // in the same order
	handlers map[string]map[string]web.Handler // by route and component
}

func newRouter(name string, config Config) *router {
	server := web.NewServer("stela-"+name, config.Logger)
	server.Trace(config.Client.TracerProvider())
	server.AllowHosts(config.Address, config.AllowedHosts)
	return &router{name: name, web: server, handlers: map[string]map[string]web.Handler{}}
}

func (o *router) add(name string, r runner) {
	o.names, o.runners = append(o.names, name), append(o.runners, r)
	for _, route := range r.server().Routes() {
		if o.handlers[route] == nil {
			o.handlers[route] = map[string]web.Handler{}
			method, path, _ := strings.Cut(route, " ")
			o.web.Handle(method, path, func(r *web.Request) error { return o.serve(r, route) })
		}
		o.handlers[route][name] = r.server().Handler(route)
	}
}

func (o *router) serve(r *web.Request, route string) error {
	handlers := o.handlers[route]
	switch name := r.Query("component"); {
	case handlers[name] != nil:
		return handlers[name](r)
	case name != "":
		return web.NewProblem(http.StatusNotFound, "%s has no component %q with this route; its components are %s", o.name, name, strings.Join(o.names, ", "))
	case route == "GET /readyz":
		return o.serveReady(r)
	case route == "GET /metrics":
		return o.serveMetrics(r)
	case route == "GET /ops/status":
		return o.serveStatus(r)
	case route == "GET /healthz", len(handlers) == 1:
		for _, handler := range handlers {
			return handler(r)
		}
	}
	return web.NewProblem(http.StatusBadRequest, "%s has several components; add ?component= with one of %s", o.name, strings.Join(o.names, ", "))
}

func (o *router) serveReady(r *web.Request) error {
	var reasons []string
	for i, component := range o.runners {
		if err := component.Ready(); err != nil {
			reasons = append(reasons, o.names[i]+": "+err.Error())
		}
	}
	if len(reasons) > 0 {
		return web.NewProblem(http.StatusServiceUnavailable, "%s", strings.Join(reasons, "; ")).WithRetryAfter(1)
	}
	return r.JSON(http.StatusOK, map[string]string{"status": "ready"})
}

// each visits the components at the same time, so that their waits for the log do not add up.
func (o *router) each(ctx context.Context, visit func(ctx context.Context, i int)) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	var visits sync.WaitGroup
	for i := range o.runners {
		visits.Go(func() { visit(ctx, i) })
	}
	visits.Wait()
}

func (o *router) serveStatus(r *web.Request) error {
	all := make([]Status, len(o.runners))
	o.each(r.Context(), func(ctx context.Context, i int) { all[i] = o.runners[i].Status(ctx) })
	return r.JSON(http.StatusOK, map[string]any{"service": o.name, "components": all})
}

func (o *router) serveMetrics(r *web.Request) error {
	parts := make([]web.Metrics, len(o.runners))
	o.each(r.Context(), func(ctx context.Context, i int) {
		parts[i].Service = o.names[i]
		o.runners[i].addMetrics(ctx, &parts[i])
	})
	all := web.Metrics{Service: o.name}
	for i := range parts {
		all.Merge(&parts[i])
	}
	all.AddResponses(o.web)
	return all.Respond(r)
}
