package httpserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/metrics"
)

// A Handler answers one request, or returns an error: a *Problem is sent as it is, any other goes through
// Config.ToProblem.
type Handler func(*Request) error

// A Route is a method and a path, such as /v1/orders/{id}/events. {name} matches any segment, {name+} any that is not
// empty. GET routes serve HEAD as well.
//
// ~{name} matches a segment that begins with a tilde, which is not part of the value. Browsers need
// that to send the values "." and "..", which they remove from paths however they are encoded.
type Route struct {
	Method  string
	Path    string
	Handler Handler
	// Hint, in place of a handler, says where to find what a client may look for at this path.
	Hint string
	// Probe says that the route is served even if all connections are taken. Its handler must be quick.
	Probe bool
	// Metrics is for the use of Config.Observe.
	Metrics *metrics.HTTPRoute

	segments []segment
}

// A segment of a route's path is a text, or a variable's name.
type segment struct {
	text               string
	variable, nonEmpty bool
	prefix             string // precedes the value of a variable
}

// A Session is a login that spans requests.
type Session interface {
	// Ended must be asked by a response that has waited, or that outlives its request.
	Ended() bool
	// End is for when its credentials are no longer valid.
	End()
}

// A Request is valid until its handler returns, and belongs to the handler's goroutine.
type Request struct {
	HTTP    *fasthttp.RequestCtx
	Context context.Context // ends when the server closes, or after Config.RequestTimeout
	// OwnLogin says that the client has a login form. A response with status 401 must then have no
	// challenge, which would open the browser's dialog.
	OwnLogin bool
	// Session is that login, or nil.
	Session Session

	server   *Server
	body     requestBody
	route    *Route
	path     string    // still encoded, and without the prefix of a proxy
	segments []string  // of the path, decoded
	buffer   [8]string // of segments, so that few paths need an allocation

	stream func(context.Context, io.WriteCloser) // set by Stream
}

// Route returns the method and the path of the route that serves the request, as in "GET /v1/orders/{id}".
func (r *Request) Route() string {
	return r.route.Method + " " + strings.ReplaceAll(strings.ReplaceAll(r.route.Path, "~{", "{"), "+}", "}")
}

// Variable returns the segment of the path at {name}.
func (r *Request) Variable(name string) string {
	for i, s := range r.route.segments {
		if s.variable && s.text == name {
			return r.segments[i][len(s.prefix):]
		}
	}
	return ""
}

// Header returns a header of the request, or "".
func (r *Request) Header(name string) string { return string(r.HTTP.Request.Header.Peek(name)) }

// SetHeader sets a header of the response.
func (r *Request) SetHeader(name, value string) { r.HTTP.Response.Header.Set(name, value) }

// Bytes responds with a copy of body.
func (r *Request) Bytes(status int, contentType string, body []byte) {
	r.HTTP.SetStatusCode(status)
	r.HTTP.SetContentType(contentType)
	r.HTTP.SetBody(body)
}

// Handle adds a route. Of several that match a request, the first one serves it.
func (s *Server) Handle(route Route) {
	route.segments = nil
	for text := range strings.SplitSeq(strings.TrimPrefix(route.Path, "/"), "/") {
		parsed := segment{text: text}
		if prefix, name, variable := strings.Cut(text, "{"); variable {
			parsed = segment{variable: true, prefix: prefix}
			parsed.text, parsed.nonEmpty = strings.CutSuffix(strings.TrimSuffix(name, "}"), "+")
		}
		route.segments = append(route.segments, parsed)
	}
	s.routes = append(s.routes, route)
}

// Routes returns the routes in the order in which they were added.
func (s *Server) Routes() []Route { return slices.Clone(s.routes) }

func (route *Route) matches(path []string) bool {
	if len(path) != len(route.segments) {
		return false
	}
	for i, s := range route.segments {
		value, prefixed := strings.CutPrefix(path[i], s.prefix)
		if !prefixed || s.nonEmpty && value == "" || !s.variable && value != s.text {
			return false
		}
	}
	return true
}

// match returns the route of r.path, or the problem to answer.
func (s *Server) match(r *Request) (*Route, error) {
	path, err := s.splitPath(r.buffer[:0], r.path)
	if err != nil {
		return nil, s.config.Reject(fasthttp.StatusBadRequest, err)
	}
	method := string(r.HTTP.Method())
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var allowed []string
	hint := ""
	for i := range s.routes {
		route := &s.routes[i]
		switch {
		case !route.matches(path):
		case route.Handler == nil:
			if route.Method == method {
				hint = route.Hint
			}
		case route.Method == method:
			r.route, r.segments = route, path
			return route, nil
		default:
			if allowed = append(allowed, route.Method); route.Method == http.MethodGet {
				allowed = append(allowed, http.MethodHead)
			}
		}
	}
	slices.Sort(allowed)
	return nil, s.config.NoRoute(r, slices.Compact(allowed), hint)
}

// splitPath appends the segments of a path, each decoded once, to segments. Nothing else is done to the path as it was
// sent, so that every path names one thing only, and every name has a path: that of "50%25" is 50%2525.
func (s *Server) splitPath(segments []string, path string) ([]string, error) {
	if s.config.TrimSlashes {
		path = strings.Trim(path, "/")
	} else {
		var rooted bool
		if path, rooted = strings.CutPrefix(path, "/"); !rooted {
			return nil, errors.New("the path must begin with a slash")
		}
	}
	if limit := s.config.MaxPathSegments; limit > 0 && strings.Count(path, "/") >= limit {
		return nil, fmt.Errorf("the path has more than %d segments", limit)
	}
	for more := true; more; {
		var segment string
		segment, path, more = strings.Cut(path, "/")
		decoded, err := url.PathUnescape(segment)
		if err != nil {
			return nil, fmt.Errorf("path segment %d: %w", len(segments)+1, err)
		}
		segments = append(segments, decoded)
	}
	return segments, nil
}

// Unlimited returns a context for work that may outlast Config.RequestTimeout. It ends when the server closes.
func (r *Request) Unlimited() context.Context { return r.server.ctx }
