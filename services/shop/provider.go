package shop

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/services/web"
)

const relayTimeout = 5 * time.Second

// ErrOtherProvider says that a provider must not start because the log has another one.
var ErrOtherProvider = psp.ErrOtherProvider

// startOrProxyProvider decides, before any role runs, whether this process runs the provider or forwards to that of
// another process.
func (c Config) startOrProxyProvider(ctx context.Context) (Config, error) {
	if !slices.Contains(c.Roles, psp.Name) {
		return c, nil
	}
	address, err := AddressOf(c.Address, psp.Name)
	if err != nil {
		return c, err
	}
	clientConfig := c.Client
	clientConfig.Logger = c.Logger
	log, err := client.New(clientConfig)
	if err != nil {
		return c, err
	}
	defer log.Close()
	claim := psp.Claim{Client: c.Client, State: c.StateOf(psp.Name), Replace: c.NewProvider, Logger: c.Logger}
	other, err := claim.Register(ctx, log, address)
	if err != nil || other == "" {
		return c, err
	}
	if len(c.Roles) == 1 {
		return c, fmt.Errorf("%w: it runs at %s", ErrOtherProvider, other)
	}
	c.Logger.Info("using the log's payment provider; none started here", "address", other)
	c.otherProvider = true
	return c, nil
}

// runProxy serves the provider's API and forwards all requests to the provider of another process.
func (c Config) runProxy(ctx context.Context, log *client.Client, address string, logger *slog.Logger) error {
	found := c.findProvider(log)
	server := web.NewServer("stela-"+psp.Name, logger)
	server.Protect(c.guard)
	server.Trace(log.TracerProvider())
	server.AllowHosts(address, c.AllowedHosts)
	forward := func(r *web.Request) error {
		call := web.Call{Method: r.Method(), Path: r.Path()}
		if query := r.RawQuery(); query != "" {
			call.Path += "?" + query
		}
		if body := r.Body(); len(body) > 0 {
			call.Body = body
		}
		callCtx, cancel := context.WithTimeout(r.Context(), relayTimeout)
		defer cancel()
		_, other, err := found.Get(callCtx)
		if err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
		}
		response, err := other.Do(callCtx, call)
		found.InvalidateOnError(err)
		if err != nil && response.Status == 0 {
			return web.NewProblem(http.StatusServiceUnavailable, "payment provider at %s is not responding", other.Address()).WithRetryAfter(1)
		}
		r.Bytes(response.Status, response.Headers["Content-Type"], response.Body)
		return nil
	}
	for _, route := range psp.New(psp.Config{}).Routes() {
		method, path, _ := strings.Cut(route, " ")
		server.Handle(method, path, forward)
	}
	listen := c.Listen
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	listener, err := listen(address)
	if err != nil {
		return fmt.Errorf("%s: listen on %s: %w", psp.Name, address, err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }() // ends with Close below
	<-ctx.Done()
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return errors.Join(server.Close(closing), <-served)
}

// findProvider returns a finder that falls back to this shop's own port, because the first release
// did not register its provider.
func (c Config) findProvider(log *client.Client) *provider.Finder {
	address, _ := AddressOf(c.Address, psp.Name) // Run has checked the address.
	return provider.NewFinder(log, c.Client, address, c.Logger)
}
