package framework

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/web"
)

// scrapeTimeout is how long the status and the metrics of all components wait for the log.
const scrapeTimeout = 2 * time.Second

// A router serves the routes of several components on one listener. It does not change once it serves.
type router struct {
	name       string
	web        *web.Server
	names      []string                          // of the components, in the order of their declaration
	services   []*Service                        // in the same order
	components map[string]*routes                // by name
	routes     []string                          // of the components, each once
	handlers   map[string]map[string]web.Handler // by route and component
}

func newRouter(name string, config Config) *router {
	server := web.NewServer("stela-"+name, config.Logger)
	server.Trace(config.Client.TracerProvider())
	server.AllowHosts(config.Address, config.AllowedHosts)
	return &router{name: name, web: server, components: map[string]*routes{}, handlers: map[string]map[string]web.Handler{}}
}

func (o *router) add(a *routes) {
	name := a.definition.Name
	o.names, o.services, o.components[name] = append(o.names, name), append(o.services, a.service), a
	for _, route := range a.service.Routes() {
		if o.handlers[route] == nil {
			o.handlers[route], o.routes = map[string]web.Handler{}, append(o.routes, route)
		}
		o.handlers[route][name] = a.service.web.Handler(route)
	}
}

// mount gives the server its routes and its guard. The first route that matches serves a request, so those
// without variables come first, and otherwise the program's own. "GET /{id}" thus leaves /readyz alone.
func (o *router) mount(host Host, own extensions) {
	var all []route
	var check gatekeeper.Check
	permissions := map[string]gatekeeper.Permission{}
	for _, a := range o.components {
		maps.Copy(permissions, a.permissions())
	}
	for _, e := range own.routes {
		if o.handlers[e.route()] != nil {
			mistake("a component already has the route %s: choose another path, or use a Middleware", e.route())
		}
		permissions[e.route()] = e.permission()
		all = append(all, route{method: e.method, path: e.path, handler: func(r *web.Request) error {
			request := &Request{Request: r, components: o.components, written: client.Offsets{}}
			if !e.public {
				request.check = check
			}
			return e.handle(request)
		}})
	}
	for _, name := range o.routes {
		method, path, _ := strings.Cut(name, " ")
		all = append(all, route{method: method, path: path, handler: func(r *web.Request) error { return o.serve(r, name) }})
	}
	rank := func(r route) int { return min(strings.Count(r.path, "{"), 1) }
	slices.SortStableFunc(all, func(a, b route) int { return rank(a) - rank(b) })
	for _, r := range own.preflights(all) {
		all, permissions[r.method+" "+r.path] = append(all, r), r.permission
	}
	for _, r := range all {
		if r.path != "/healthz" && r.path != "/readyz" {
			r.handler = own.wrap(r.handler)
		}
		o.web.Handle(r.method, r.path, r.handler)
	}
	guard, check := gatekeeper.NewWithCheck(host.Cluster, permissions, host.Logger)
	o.web.Protect(guard)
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

// serveReady leaves out the components that trouble in PostgreSQL holds up, unless that is all of them.
// Every instance shares that trouble, so a load balancer would have none left for the other components.
func (o *router) serveReady(r *web.Request) error {
	var reasons []string
	blocked := false
	for i, component := range o.services {
		if err := component.Ready(); err != nil {
			reasons = append(reasons, o.names[i]+": "+err.Error())
			blocked = blocked || !component.standing.isExcused()
		}
	}
	if blocked || len(reasons) == len(o.services) {
		return web.NewProblem(http.StatusServiceUnavailable, "%s", strings.Join(reasons, "; ")).WithRetryAfter(1)
	}
	return r.JSON(http.StatusOK, map[string]string{"status": "ready"})
}

// each visits the components at the same time, so that their waits for the log do not add up.
func (o *router) each(ctx context.Context, visit func(ctx context.Context, i int)) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	var visits sync.WaitGroup
	for i := range o.services {
		visits.Go(func() { visit(ctx, i) })
	}
	visits.Wait()
}

func (o *router) serveStatus(r *web.Request) error {
	all := make([]Status, len(o.services))
	o.each(r.Context(), func(ctx context.Context, i int) { all[i] = o.services[i].Status(ctx) })
	return r.JSON(http.StatusOK, map[string]any{"service": o.name, "components": all})
}

func (o *router) serveMetrics(r *web.Request) error {
	parts := make([]web.Metrics, len(o.services))
	o.each(r.Context(), func(ctx context.Context, i int) {
		parts[i].Service = o.names[i]
		o.services[i].addMetrics(ctx, &parts[i])
	})
	all := web.Metrics{Service: o.name}
	for i := range parts {
		all.Merge(&parts[i])
	}
	all.AddResponses(o.web)
	return all.Respond(r)
}
