package httpserver

import (
	"net/url"
	"path"
	"strings"
)

// PrefixHeader names the path below which a reverse proxy offers the server. Any client may send it,
// because it changes only how that client spells paths.
const PrefixHeader = "X-Forwarded-Prefix"

// CleanPrefix turns the value of PrefixHeader into a path without a final slash. A link that starts
// with the result cannot lead to another host.
func CleanPrefix(value string) string {
	if value == "" {
		return ""
	}
	if decoded, err := url.PathUnescape(value); err == nil {
		value = decoded
	}
	return strings.TrimSuffix((&url.URL{Path: path.Clean("/" + value)}).EscapedPath(), "/")
}

// Prefix returns what the client must put before the server's paths. It is usually empty.
func (r *Request) Prefix() string { return CleanPrefix(r.Header(PrefixHeader)) }

// Path returns the path of the request without the prefix. It is still encoded.
func (r *Request) Path() string { return r.path }

// PublicPath returns the path of the request as the client sent it, for links.
func (r *Request) PublicPath() string { return r.Prefix() + r.path }

// UsesHTTPS reports whether the client says or shows that it uses TLS, which may end at a proxy. Use
// IsTLS for decisions that a client must not influence.
func (r *Request) UsesHTTPS() bool {
	return r.IsTLS() || strings.HasPrefix(r.Header("Origin"), "https://") || strings.HasPrefix(r.Header("X-Forwarded-Proto"), "https")
}

// find returns the route of a request, or the problem to respond with. The path may still have the
// prefix: nginx cannot remove it without decoding the rest, which changes names with a slash.
func (s *Server) find(r *Request) (*Route, error) {
	r.path = string(r.HTTP.URI().PathOriginal())
	route, err := s.match(r)
	if err == nil {
		return route, nil
	}
	if prefix := r.Prefix(); prefix != "" && strings.HasPrefix(r.path, prefix+"/") {
		r.path = r.path[len(prefix):]
		return s.match(r)
	}
	return nil, err
}
