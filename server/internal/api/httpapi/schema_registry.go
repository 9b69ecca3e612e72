package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/api/registry"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// codeMember has the registry's code in a problem.
	codeMember = "error_code"
)

// A registryHandler serves the built-in schema registry.
type registryHandler struct {
	registry *registry.Registry
	guard    *guard
	audit    *auditor
}

// addRoutes adds the routes of the schema registry, which checks its own permissions. Clients
// spell some paths with a final slash.
func (h *registryHandler) addRoutes(routes *router) {
	counted := routes.counted.Route("schema_registry")
	for _, route := range registry.Routes() {
		serve := func(r *httpserver.Request) error { return h.serve(&route, r) }
		if route.Method == fasthttp.MethodGet || route.Method == fasthttp.MethodPost { // A registration may be repeated.
			serve = routes.memory.bound(serve)
		}
		serve = afterBody(routes.quotas.throttle(access.RequestPercentage, serve))
		handler := routes.forThisCluster(h.guard.protect(anyUser, func(r *httpserver.Request) error {
			// A body takes memory that all users share, so only a permitted request may send one.
			if r.HTTP.IsPost() || r.HTTP.IsPut() {
				if err := h.registry.Admit(&route, h.request(r)); err != nil {
					return registryProblem(err)
				}
			}
			return serve(r)
		}))
		for _, end := range []string{"", "/"} {
			routes.http.Handle(httpserver.Route{Method: route.Method, Path: registry.Path + route.Path + end, Handler: handler, Metrics: counted})
		}
	}
}

// request returns a request without its client, its query and its body.
func (h *registryHandler) request(r *httpserver.Request) *registry.Request {
	return &registry.Request{Context: r.Context, Variable: r.Variable, Caller: registryCaller{h.guard, h.audit, r}, User: h.guard.userOf(r)}
}

func (h *registryHandler) serve(route *registry.Route, r *httpserver.Request) (err error) {
	q := h.request(r)
	// Confluent's older clients name only their HTTP library.
	q.Client = cmp.Or(string(r.HTTP.Request.Header.Peek("Confluent-Client-Version")), string(r.HTTP.UserAgent()))
	if q.Query, err = url.ParseQuery(string(r.HTTP.URI().QueryString())); err != nil {
		return badRequest("%v", err)
	}
	if q.Body, err = bodyOf(r); err != nil {
		return err
	}
	response, err := h.registry.Serve(route, q)
	if err != nil {
		return registryProblem(err)
	}
	r.Bytes(fasthttp.StatusOK, registry.ContentType, response)
	return nil
}

// registryProblem turns an error of the registry into a problem, which is what the console's pages get.
func registryProblem(err error) error {
	e, ok := errors.AsType[*registry.Error](err)
	if !ok {
		return err
	}
	p := &problem{Status: e.Status, Title: "the schema registry cannot serve the request", Detail: e.Message} // The code takes the place of a type.
	p.Members = []httpserver.Member{{Name: codeMember, Value: []byte(strconv.Itoa(e.Code))}}
	if e.Status == fasthttp.StatusServiceUnavailable {
		p.RetryAfter = 1
	}
	return p
}

// restateForRegistry gives all errors below the registry's path the form that its clients parse, also those of
// logins and of unknown routes. It also responds to those clients if their URL lacks the path.
func restateForRegistry(r *httpserver.Request, p *problem) {
	e := registry.Error{Code: registry.CodeOf(p.Status), Message: cmp.Or(p.Detail, p.Title)}
	first, _, _ := strings.Cut(strings.TrimPrefix(r.Path(), "/"), "/")
	switch isMissing := p.Status == fasthttp.StatusNotFound; {
	case isMissing && slices.Contains([]string{"subjects", "schemas", "compatibility", "config", "mode"}, first):
		e.Message = "add " + registry.Path + " to the registry's URL"
	case "/"+first != registry.Path:
		return
	case len(p.Members) > 0 && p.Members[0].Name == codeMember:
		e.Code, _ = strconv.Atoi(string(p.Members[0].Value))
	case isMissing:
		e.Message = "the schema registry has no such route"
	}
	body, _ := json.Marshal(e) // It has only a number and a string.
	r.Bytes(p.Status, registry.ContentType, body)
}

// A registryCaller implements registry.Caller for a request that went through the guard.
type registryCaller struct {
	guard   *guard
	audit   *auditor
	request *httpserver.Request
}

func (c registryCaller) Allows(o access.Operation, resource access.Resource) bool {
	return c.guard.allows(c.request, o, resource)
}

func (c registryCaller) AllowsThrough(o access.Operation, resource, other access.Resource) bool {
	control := c.guard.control
	return control == nil || control.Authorizer.AllowsThrough(clientOf(c.request), o, resource, other)
}

func (c registryCaller) Check(o access.Operation, resource access.Resource) error {
	return c.guard.checkClient(c.request, o, resource)
}

func (c registryCaller) Changed(o access.Operation, resource access.Resource, details map[string]any, err error) {
	if e, ok := errors.AsType[*registry.Error](err); ok && e.Status == fasthttp.StatusGatewayTimeout {
		err = apierr.ErrTimedOut
	}
	c.audit.recordChange(c.request, o, resource, details, registryProblem(err))
}
