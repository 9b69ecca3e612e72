package registry

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Decoding returns the configuration with which the node's decoders use the registry while it is on. They read it
// as they read an external one, and apply the permission rule themselves.
func (r *Registry) Decoding(compile schemas.Compiler, isOn func() bool) *schemas.Config {
	return &schemas.Config{URL: "http://built-in", Transport: transport{r, Routes(), node{}}, Compile: compile, IsOn: isOn}
}

// node is the Caller that may do everything.
type node struct{}

func (node) Allows(access.Operation, access.Resource) bool                    { return true }
func (node) AllowsThrough(_ access.Operation, _, _ access.Resource) bool      { return true }
func (node) Check(access.Operation, access.Resource) error                    { return nil }
func (node) Changed(access.Operation, access.Resource, map[string]any, error) {}

// A transport serves requests within the process.
type transport struct {
	registry *Registry
	routes   []Route
	caller   Caller
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	status := http.StatusOK
	body, err := t.serve(request)
	if err != nil {
		e, ok := errors.AsType[*Error](err)
		if !ok {
			e = errorf(CodeOf(http.StatusForbidden), "%v", err)
		}
		status, body = e.Status, encodeJSON(e)
	}
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(body)), Request: request}, nil
}

func (t transport) serve(request *http.Request) (_ []byte, err error) {
	q := &Request{Context: request.Context(), Query: request.URL.Query(), Caller: t.caller, Client: request.UserAgent()}
	if request.Body != nil {
		defer request.Body.Close()
		if q.Body, err = io.ReadAll(request.Body); err != nil {
			return nil, errorf(http.StatusBadRequest, "%v", err)
		}
	}
	path := strings.Split(request.URL.EscapedPath(), "/")
	for i := range t.routes {
		if variables, ok := t.routes[i].match(request.Method, path); ok {
			q.Variable = func(name string) string { return variables["{"+name+"+}"] }
			return t.registry.Serve(&t.routes[i], q)
		}
	}
	return nil, errorf(http.StatusNotFound, "the schema registry has no such route")
}

func (route *Route) match(method string, path []string) (variables map[string]string, ok bool) {
	if method != route.Method || strings.Count(route.Path, "/")+1 != len(path) {
		return nil, false
	}
	variables = map[string]string{}
	for i, segment := range strings.Split(route.Path, "/") {
		if strings.HasPrefix(segment, "{") {
			variables[segment], _ = url.PathUnescape(path[i]) // EscapedPath is valid.
		} else if segment != path[i] {
			return nil, false
		}
	}
	return variables, true
}
