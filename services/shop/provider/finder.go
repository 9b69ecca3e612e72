package provider

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/web"
)

const (
	lookupTimeout  = 2 * time.Second
	lookupInterval = time.Second
)

// A Finder finds the provider of a log and follows it to new addresses.
type Finder struct {
	log      *client.Client // nil: always use the default address
	dial     web.Dial
	security client.Security
	logger   *slog.Logger

	mu          sync.Mutex // guards the fields below
	address     string
	calls       *Client
	raw         *web.Client
	resolved    bool      // the registration has been read
	unreachable bool      // the provider did not respond
	refreshing  bool      // a call is reading the registration again
	lastLookup  time.Time // when the registration was last read
}

// NewFinder returns a finder that uses the given address if log is nil or has no registration.
// Without an address, Get fails until a provider has registered.
func NewFinder(log *client.Client, config client.Config, address string, logger *slog.Logger) *Finder {
	f := &Finder{log: log, dial: config.Dial, security: config.Security, logger: logger}
	f.setAddress(address)
	return f
}

func (f *Finder) setAddress(address string) {
	f.address, f.calls, f.raw = address, NewClient(address, f.dial, f.security), web.NewClient(address, f.dial, f.security)
}

// Get returns the provider's clients. It reads the registration first, and again after the provider did not respond:
// then one call at a time does so, while others use the last known address. An error says that no registration could be
// read yet.
func (f *Finder) Get(ctx context.Context) (*Client, *web.Client, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resolved := f.resolved
	if f.log == nil || resolved && (!f.unreachable || f.refreshing || time.Since(f.lastLookup) < lookupInterval) {
		return f.calls, f.raw, nil
	}
	if resolved {
		f.refreshing = true
		defer func() { f.refreshing = false }()
		lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout) // leaves time for the call itself
		defer cancel()
		ctx = lookupCtx
	}
	f.mu.Unlock()
	last, _, err := Registered(ctx, f.log)
	f.mu.Lock()
	f.lastLookup = time.Now()
	if err == nil && last.Address == "" && f.address == "" {
		err = errors.New("none is registered; start the provider")
	}
	if err != nil && !f.resolved {
		return nil, nil, fmt.Errorf("read registration of the payment provider: %w", err)
	}
	if err == nil {
		f.resolved, f.unreachable = true, false
	}
	if last.Address != "" && last.Address != f.address {
		f.logger.Info("payment provider found", "address", last.Address)
		f.setAddress(last.Address)
	}
	return f.calls, f.raw, nil
}

// InvalidateOnError makes the next call read the registration again if this one got no response.
func (f *Finder) InvalidateOnError(err error) {
	var problem *web.Problem
	if err != nil && !errors.As(err, &problem) {
		f.mu.Lock()
		f.unreachable = true
		f.mu.Unlock()
	}
}
