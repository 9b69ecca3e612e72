// Package mail is a mail server for tests and demos. It delivers nothing: to send a mail means to
// note it in the outbox, at most once per key.
//
// In its first mode, "flaky", the beginning of the recipient selects a failure:
//
//	flaky    responds 503 to the first request, and 500 to the second although it sends the mail
//	bounce   responds 422, and sends nothing
//
// Mode "ok" sends every mail, and mode "down" responds 503 to every one.
//
// This package is part of Stela's implementation, and its API may change in any release.
package mail

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// Modes of the server.
const (
	ModeFlaky = "flaky"
	ModeOK    = "ok"
	ModeDown  = "down"
)

// MaxList bounds the mails of one listing.
const MaxList = 10_000

// Config configures the server.
type Config struct {
	// Client accesses the log, which has the outbox. The server does not close it.
	Client  *client.Client
	Address string
	Listen  func(address string) (net.Listener, error) // default: TCP
	Guard   web.Guard                                  // stands before all routes; nil: none
	Logger  *slog.Logger
	// AllowedHosts are further host names of the server; see web.Server.AllowHosts.
	AllowedHosts []string
}

// A Server is the mail server.
type Server struct {
	config Config
	web    *web.Server
	outbox outbox

	mu       sync.Mutex // guards mode and failures
	mode     string
	failures map[string]int // by key, until a request for the mail succeeds
}

// New returns a server.
func New(config Config) *Server {
	s := &Server{
		config: config, web: web.NewServer("stela-"+event.Mail, config.Logger), outbox: outbox{log: config.Client},
		mode: ModeFlaky, failures: map[string]int{},
	}
	s.web.Protect(config.Guard)
	s.web.Trace(config.Client.TracerProvider())
	s.web.AllowHosts(config.Address, config.AllowedHosts)
	ok := func(r *web.Request) error { return r.JSON(http.StatusOK, map[string]string{"status": "ok"}) }
	s.web.Handle(http.MethodGet, "/healthz", ok)
	s.web.Handle(http.MethodGet, "/readyz", ok)
	s.web.HandleMetrics(event.Mail, func(context.Context) error { return nil })
	s.web.Handle(http.MethodGet, "/ops/status", func(r *web.Request) error {
		return r.JSON(http.StatusOK, framework.Status{Service: event.Mail, State: "ready", Address: config.Address})
	})
	s.web.Handle(http.MethodPost, "/v1/mails", s.serveSend)
	s.web.Handle(http.MethodGet, "/v1/mails", s.serveList)
	s.web.Handle(http.MethodPut, "/v1/mode", s.serveMode)
	return s
}

// Routes returns all routes.
func (s *Server) Routes() []string { return s.web.Routes() }

// Run serves until ctx ends, and then returns nil.
func (s *Server) Run(ctx context.Context) error {
	return s.web.Run(ctx, s.config.Address, s.config.Listen)
}

func (s *Server) serveSend(r *web.Request) error {
	var m api.Mail
	if err := r.DecodeJSON(&m); err != nil {
		return err
	}
	if !event.IsOrderID(m.Key) || m.To == "" {
		return web.NewProblem(http.StatusUnprocessableEntity, "a mail needs a recipient, and an order's id as its key")
	}
	send, failure := s.decide(m)
	if problem, ok := errors.AsType[*web.Problem](failure); ok && problem.Status == http.StatusUnprocessableEntity {
		// The repeat of a mail that another mode has sent must not bounce.
		isSent, err := s.outbox.has(r.Context(), m.Key)
		if err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "read the outbox: %v", err)
		}
		if isSent {
			failure = nil
		}
	}
	if send {
		if err := s.outbox.add(r.Context(), m); err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "write the outbox: %v", err)
		}
	}
	if failure != nil {
		return failure
	}
	return r.JSON(http.StatusOK, map[string]string{"status": "sent"})
}

// decide says whether a request sends its mail, and with which failure the server responds.
func (s *Server) decide(m api.Mail) (send bool, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mode == ModeDown:
		return false, web.NewProblem(http.StatusServiceUnavailable, "the mail server is down")
	case s.mode == ModeOK:
	case strings.HasPrefix(m.To, "bounce"):
		return false, web.NewProblem(http.StatusUnprocessableEntity, "the recipient has no mailbox")
	case strings.HasPrefix(m.To, "flaky"):
		switch s.failures[m.Key]++; s.failures[m.Key] {
		case 1:
			return false, web.NewProblem(http.StatusServiceUnavailable, "the mail server is busy")
		case 2:
			return true, web.NewProblem(http.StatusInternalServerError, "the mail may have been sent")
		}
	}
	delete(s.failures, m.Key)
	return true, nil
}

func (s *Server) serveList(r *web.Request) error {
	limit, err := r.QueryInt("limit", 100, 1, MaxList)
	if err != nil {
		return err
	}
	mails, err := s.outbox.newest(r.Context(), limit)
	if err != nil {
		return web.NewProblem(http.StatusServiceUnavailable, "read the outbox: %v", err)
	}
	return r.JSON(http.StatusOK, mails)
}

func (s *Server) serveMode(r *web.Request) error {
	var m api.MailMode
	if err := r.DecodeJSON(&m); err != nil || m.Mode != ModeFlaky && m.Mode != ModeOK && m.Mode != ModeDown {
		return web.NewProblem(http.StatusBadRequest, "mode: expected %s, %s or %s", ModeFlaky, ModeOK, ModeDown)
	}
	s.mu.Lock()
	s.mode = m.Mode
	s.mu.Unlock()
	return r.JSON(http.StatusOK, m)
}
