package web

import (
	"crypto/x509"
	"net/http"
	"sync"
)

// A Guard stands before the handlers of a server: it calls next, or returns an error.
type Guard func(r *Request, next Handler) error

// Protect puts a guard before the handlers of all routes. Call it before Serve; nil means none.
func (s *Server) Protect(guard Guard) { s.guard = guard }

// AllowHosts sets the names of the server. Call it before Serve.
//
// Every server rejects requests from web pages of other origins. On a loopback listener and without
// a guard, it also rejects requests for any host but localhost, an IP address and the host of
// address, which is the host:port that it listens on. The allowed names pass both checks.
func (s *Server) AllowHosts(address string, allowed []string) {
	s.hosts.Address, s.hosts.Allowed = address, allowed
}

// CheckHost returns the error with which a server without a guard would reject the request's Host
// header. A guard calls it before it admits a caller who has not logged in.
func (r *Request) CheckHost() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.request.CheckHost()
}

// RequireTopic is for guards that do not know which topic a route is about. It sets the function that
// decides CheckTopic, which the route's handler must call first.
func (r *Request) RequireTopic(check func(topic string) error) { r.checkTopic = &check }

// CheckTopic returns an error if the guard has left a check to the handler, and the caller lacks the
// route's permission on a topic. That caller's body is read only after the check.
func (r *Request) CheckTopic(topic string) error {
	if r.checkTopic == nil {
		return nil
	}
	if err := (*r.checkTopic)(topic); err != nil {
		return err
	}
	return r.readBody()
}

// A readCheck decides which topics the caller of one request may read.
type readCheck struct {
	mayRead func(topic string) bool
	mu      sync.Mutex // guards known
	known   map[string]bool
}

// RestrictReads is for guards: it sets the function that decides MayRead, once for each topic.
func (r *Request) RestrictReads(mayRead func(topic string) bool) {
	r.reads = &readCheck{mayRead: mayRead, known: map[string]bool{}}
}

// MayRead reports whether the caller may see the contents of a topic's records. It is for handlers
// that quote records although their route needs no permission on the topic.
func (r *Request) MayRead(topic string) bool {
	if r.reads == nil {
		return true
	}
	r.reads.mu.Lock()
	defer r.reads.mu.Unlock()
	allowed, known := r.reads.known[topic]
	if !known {
		allowed = r.reads.mayRead(topic)
		r.reads.known[topic] = allowed
	}
	return allowed
}

// SetCaller is for guards: it names the user who has sent the request.
func (r *Request) SetCaller(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.caller = name
}

// Caller returns the name that a guard has set, or "".
func (r *Request) Caller() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.caller
}

func (s *Server) call(r *Request, handler Handler) error {
	if s.guard == nil {
		return handler(r)
	}
	return s.guard(r, handler)
}

// Route returns the route that serves the request, as Server.Routes has it.
func (r *Request) Route() string { return r.request.Route() }

// RemoteHost returns the IP address of the client.
func (r *Request) RemoteHost() string { return r.request.RemoteHost() }

// PeerCertificate returns the verified certificate that the client has shown, nil if it has shown none.
func (r *Request) PeerCertificate() *x509.Certificate { return r.request.PeerCertificate() }

// Authorization returns the request's Authorization header, "" if there is none. It refuses one that others could read.
func (r *Request) Authorization() (string, error) {
	r.mu.Lock()
	authorization, err := r.request.Authorization()
	r.mu.Unlock()
	if err != nil {
		return "", r.Unauthorized("%v", err)
	}
	return authorization, nil
}

// Unauthorized returns the response to a client that has to log in.
func (r *Request) Unauthorized(format string, args ...any) error {
	r.SetHeader("WWW-Authenticate", `Basic realm="stela", charset="UTF-8"`)
	return NewProblem(http.StatusUnauthorized, format, args...)
}
