// Package psp is a payment provider for tests and demos. It charges and voids by key, as real providers do, and has a ledger that shows
// what it did.
//
// It repeats its response to a repeated request. A key is charged at most once and voided at most once, and never charged after it was
// voided. The ledger is the reference for audits.
//
// A payment method that begins with "declined" is declined, with the text after a colon as the code. Amounts above Rules.LimitMinor are
// declined, and in mode "decline" all new charges. Other methods simulate failures of providers:
//
//	pending    responds 202 twice, and charges at the third request
//	short      charges one minor unit, whatever the amount
//	silent     charges, and responds 500 the first time
//	late       responds that it declines, and charges
//	busy       responds 409 the first time, as if another request with the key were in progress
//	broken     always responds 500, and charges nothing
//	mute       responds after all clients have timed out, and charges nothing
//	invalid    responds 422, and charges nothing
//
// A response is sent after its ledger entry is synced to disk.
//
// This package is part of Stela's implementation, and its API may change in any release.
package psp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// Name is the provider's role.
const Name = event.PSP

// Modes of the provider.
const (
	ModeOK      = "ok"
	ModeDecline = "decline"
)

// Payment methods that simulate failures.
const (
	methodPending    = "pending"
	methodShort      = "short"
	methodNoResponse = "silent"
	methodDelayed    = "late"
	methodBusy       = "busy"
	methodBroken     = "broken"
	methodMute       = "mute"
	methodInvalid    = "invalid"
)

// pendingResponses is how many responses report a charge as pending.
const pendingResponses = 2

// muteFor is longer than any client waits.
const muteFor = 10 * time.Second

// maxLedger bounds the entries of one page.
const maxLedger = 1000

// Rules say how the provider responds.
type Rules struct {
	LimitMinor int64 // larger amounts are declined; 0: no limit
	// Delay is added to each charge and void, like the latency of a remote provider.
	Delay time.Duration
}

// Config configures the provider.
type Config struct {
	State   state.Config
	Address string
	Listen  func(address string) (net.Listener, error) // default: TCP
	Rules   Rules
	Guard   web.Guard // stands before all routes; nil: everybody may do everything
	Logger  *slog.Logger
	// AllowedHosts are further host names of the server; see web.Server.AllowHosts.
	AllowedHosts []string
	// TracerProvider gets a span for each request; nil: none.
	TracerProvider trace.TracerProvider
}

var ledger = state.NewTable[provider.Entry]("ledger")

// A Server is the provider.
type Server struct {
	config   Config
	database *state.Database
	web      *web.Server
	identity string // of the data directory

	mu   sync.Mutex // guards mode, and updates of entries
	mode string
}

// New returns a provider.
func New(config Config) *Server {
	if config.Listen == nil {
		config.Listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	s := &Server{config: config, mode: ModeOK, web: web.NewServer("stela-"+Name, config.Logger)}
	s.web.Protect(config.Guard)
	s.web.Trace(config.TracerProvider)
	s.web.AllowHosts(config.Address, config.AllowedHosts)
	ok := func(r *web.Request) error { return r.JSON(http.StatusOK, map[string]string{"status": "ok"}) }
	s.web.Handle(http.MethodGet, "/healthz", ok)
	s.web.Handle(http.MethodGet, "/readyz", ok)
	s.web.HandleMetrics(Name, func(context.Context) error { return nil })
	s.web.Handle(http.MethodGet, "/ops/status", func(r *web.Request) error {
		return r.JSON(http.StatusOK, provider.Status{Service: Name, State: "ready", Address: config.Address, Ledger: s.identity})
	})
	s.web.Handle(http.MethodPost, "/v1/charges", s.delayed(s.serveCharge))
	s.web.Handle(http.MethodPost, "/v1/voids", s.delayed(s.serveVoid))
	s.web.Handle(http.MethodGet, "/v1/ledger", s.serveLedger)
	s.web.Handle(http.MethodPut, "/v1/mode", s.serveMode)
	return s
}

// delayed returns a handler that first waits for Rules.Delay.
func (s *Server) delayed(handler web.Handler) web.Handler {
	if s.config.Rules.Delay <= 0 {
		return handler
	}
	return func(r *web.Request) error {
		select {
		case <-r.Context().Done():
			return web.NewProblem(http.StatusServiceUnavailable, "the provider is stopping")
		case <-time.After(s.config.Rules.Delay):
			return handler(r)
		}
	}
}

// Routes returns all routes.
func (s *Server) Routes() []string { return s.web.Routes() }

// Run serves until ctx ends, and then returns nil.
func (s *Server) Run(ctx context.Context) error {
	var err error
	if s.database, err = state.Open(s.config.State); err != nil {
		return fmt.Errorf("%s: %w", Name, err)
	}
	if s.identity, err = state.Identity(s.config.State); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", Name, err), s.database.Close())
	}
	listener, err := s.config.Listen(s.config.Address)
	if err != nil {
		return errors.Join(fmt.Errorf("%s: listen on %s: %w", Name, s.config.Address, err), s.database.Close())
	}
	served := make(chan error, 1)
	go func() { served <- s.web.Serve(listener) }() // ends with web.Close below
	select {
	case err = <-served:
		return errors.Join(err, s.database.Close())
	case <-ctx.Done():
	}
	closing, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(s.web.Close(closing), <-served, s.database.Close())
}

func (s *Server) serveCharge(r *web.Request) error {
	var c provider.Charge
	if err := r.DecodeJSON(&c); err != nil {
		return err
	}
	if c.Key == "" || c.AmountMinor < 0 || !event.IsCurrency(c.Currency) {
		return web.NewProblem(http.StatusBadRequest, "a charge needs a key, an amount from 0 and a currency")
	}
	switch c.Method {
	case methodInvalid:
		return web.NewProblem(http.StatusUnprocessableEntity, "this payment method cannot be charged")
	case methodBroken:
		return web.NewProblem(http.StatusInternalServerError, "something is broken")
	case methodMute:
		select {
		case <-r.Context().Done():
		case <-time.After(muteFor):
		}
		return web.NewProblem(http.StatusGatewayTimeout, "too late")
	}
	first := false
	entry, err := s.updateEntry(c.Key, func(e provider.Entry, known bool) (provider.Entry, error) {
		switch {
		case known && e.Status == provider.Charged && (requestedMinor(e) != c.AmountMinor || e.Currency != c.Currency):
			problem := web.NewProblem(http.StatusConflict, "key %q was charged with another amount", c.Key)
			problem.Type = provider.TypeOtherCharge
			return e, problem
		case known && e.Status == provider.Pending && e.PendingResponses >= pendingResponses:
			e.Status, e.AmountMinor = provider.Charged, c.AmountMinor
			return e, nil
		case known && e.Status == provider.Pending:
			e.PendingResponses++
			return e, nil
		case known:
			return e, nil
		}
		first = true
		return s.recordCharge(c), nil
	})
	switch {
	case err != nil:
		return err
	case entry.Status == provider.Pending:
		return r.JSON(http.StatusAccepted, entry)
	case c.Method == methodNoResponse && first:
		return web.NewProblem(http.StatusInternalServerError, "something broke")
	case c.Method == methodBusy && first:
		return web.NewProblem(http.StatusConflict, "a request with key %q is in progress", c.Key)
	case c.Method == methodDelayed && entry.Status == provider.Charged:
		return r.JSON(http.StatusOK, provider.Entry{Key: c.Key, Status: provider.Declined, Code: "try_later", Currency: c.Currency, Reference: entry.Reference})
	}
	return r.JSON(http.StatusOK, entry)
}

// recordCharge returns the entry of a new charge.
func (s *Server) recordCharge(c provider.Charge) provider.Entry {
	e := provider.Entry{Key: c.Key, Status: provider.Charged, AmountMinor: c.AmountMinor, Currency: c.Currency, Reference: reference(c.Key)}
	code := s.declineReason(c)
	switch {
	case code != "":
		e.Status, e.Code, e.AmountMinor = provider.Declined, code, 0
	case c.Method == methodPending:
		e.Status, e.AmountMinor, e.PendingResponses = provider.Pending, 0, 1
	case c.Method == methodShort:
		e.AmountMinor, e.RequestedMinor = 1, c.AmountMinor
	}
	return e
}

// requestedMinor returns the requested amount of the entry's charge.
func requestedMinor(e provider.Entry) int64 {
	if e.RequestedMinor > 0 {
		return e.RequestedMinor
	}
	return e.AmountMinor
}

// declineReason returns why a charge is declined, "" if it is not.
func (s *Server) declineReason(c provider.Charge) string {
	suffix, declined := strings.CutPrefix(c.Method, "declined")
	switch {
	case declined && strings.HasPrefix(suffix, ":") && len(suffix) > 1:
		return suffix[1:]
	case declined:
		return "card_declined"
	case s.mode == ModeDecline:
		return "declined"
	case s.config.Rules.LimitMinor > 0 && c.AmountMinor > s.config.Rules.LimitMinor:
		return "limit_exceeded"
	}
	return ""
}

func (s *Server) serveVoid(r *web.Request) error {
	var v struct {
		Key string `json:"key"`
	}
	if err := r.DecodeJSON(&v); err != nil || v.Key == "" {
		return web.NewProblem(http.StatusBadRequest, "a void needs a key")
	}
	entry, err := s.updateEntry(v.Key, func(e provider.Entry, _ bool) (provider.Entry, error) {
		e.Key, e.Status, e.Reference = v.Key, provider.Voided, reference(v.Key)
		e.RefundedMinor = e.AmountMinor
		return e, nil
	})
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, entry)
}

// updateEntry replaces a key's entry and returns it after a sync. It also syncs if the entry does not change, since a
// concurrent call may still be syncing it.
func (s *Server) updateEntry(key string, next func(provider.Entry, bool) (provider.Entry, error)) (provider.Entry, error) {
	entry, err := s.replace(key, next)
	if err != nil {
		return entry, err
	}
	return entry, s.database.Sync()
}

func (s *Server) replace(key string, next func(provider.Entry, bool) (provider.Entry, error)) (provider.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := s.database.Begin()
	defer tx.Discard()
	before, known := ledger.Get(tx, key)
	after, err := next(before, known)
	if err != nil || after == before {
		return after, errors.Join(err, tx.Err())
	}
	now := time.Now().UnixMilli()
	if after.AmountMinor != before.AmountMinor {
		after.ChargedAtMs = now
	}
	if after.RefundedMinor != before.RefundedMinor {
		after.RefundedAtMs = now
	}
	ledger.Put(tx, after, key)
	return after, tx.Commit()
}

func reference(key string) string { return "psp_" + event.StepID(Name, "reference", key)[:13] }

func (s *Server) serveLedger(r *web.Request) error {
	limit, err := r.QueryInt("limit", maxLedger, 1, maxLedger)
	if err != nil {
		return err
	}
	after := r.Query("after")
	if r.Query("totals") == "false" {
		return s.serveEntries(r, after, limit)
	}
	page := provider.Ledger{Entries: []provider.Entry{}}
	tx := s.database.Begin()
	defer tx.Discard()
	for key, entry := range ledger.Scan(tx) {
		page.Count++
		page.ChargedMinor += entry.AmountMinor
		page.RefundedMinor += entry.RefundedMinor
		switch {
		case key[0] <= after:
		case len(page.Entries) < limit:
			page.Entries = append(page.Entries, entry)
		case page.Next == "":
			page.Next = page.Entries[limit-1].Key
		}
	}
	if err := tx.Err(); err != nil {
		return err
	}
	return r.JSON(http.StatusOK, page)
}

func (s *Server) serveMode(r *web.Request) error {
	var m struct {
		Mode string `json:"mode"`
	}
	if err := r.DecodeJSON(&m); err != nil || (m.Mode != ModeOK && m.Mode != ModeDecline) {
		return web.NewProblem(http.StatusBadRequest, "mode: expected %s or %s", ModeOK, ModeDecline)
	}
	s.mu.Lock()
	s.mode = m.Mode
	s.mu.Unlock()
	return r.JSON(http.StatusOK, m)
}
