package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
)

const (
	// exposureTimeout is how long a start waits for a node, so that both can be started together.
	exposureTimeout = 30 * time.Second
	exposureRetry   = 250 * time.Millisecond
)

// ErrExposed is wrapped by the error for a service that strangers could use.
var ErrExposed = errors.New("other machines can reach")

// CheckExposure returns an error unless only this machine can reach an address, or the service there speaks TLS
// and requires a login. The nodes decide the latter, so it asks one. It returns nil if ctx ends first.
func CheckExposure(ctx context.Context, log client.Config, address string, hasTLS bool) error {
	g := newGatekeeper(log, nil, nil)
	switch {
	case network.IsLoopback(address):
		return nil
	case g == nil:
		return fmt.Errorf("%w %s, which does not require TLS and a login", ErrExposed, address)
	case !hasTLS:
		return fmt.Errorf("%w %s, which does not require TLS", ErrExposed, address)
	}
	defer g.own.CloseIdleConnections()
	for start := time.Now(); ; {
		got, err := g.ask(ctx, question{}, "", "")
		switch {
		case err == nil && got.status == http.StatusOK:
			return fmt.Errorf("%w %s, which does not require a login, because the nodes run without --auth required", ErrExposed, address)
		case err == nil:
			return nil
		case time.Since(start) > exposureTimeout:
			return fmt.Errorf("no node says whether callers of %s need a login: %w; start the log, or check --http", address, err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(exposureRetry):
		}
	}
}
