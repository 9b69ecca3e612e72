package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
)

// libraryConfig returns the configuration of the Go client, for Kafka and HTTP.
func (g *globalFlags) libraryConfig() (client.Config, error) {
	security, err := g.Security(environment, g.Getenv)
	if err != nil {
		return client.Config{}, err
	}
	config := client.Config{Brokers: g.Brokers, ClientID: "stela", Security: security, SameCluster: g.brokersNamed}
	config.Logger = slog.New(&command.StorageWait{Out: g.Err})
	for text := range strings.SplitSeq(g.HTTP, ",") {
		address, err := g.HTTPAddress("http", text)
		if err != nil {
			return config, err
		}
		config.HTTP = append(config.HTTP, address)
	}
	if g.brokersNamed && !g.httpNamed {
		config.Dial = dialWithGuessedHTTP(g.HTTP)
	}
	return config, nil
}

// dialWithGuessedHTTP keeps the client from waiting for a default HTTP address at which no node has ever
// responded. The client dials it only after the brokers have responded, so their node listens elsewhere.
func dialWithGuessedHTTP(guess string) func(context.Context, string, string) (net.Conn, error) {
	var reached atomic.Bool
	return func(ctx context.Context, protocol, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, protocol, address)
		switch {
		case address != guess:
		case err == nil:
			reached.Store(true)
		case errors.Is(err, syscall.ECONNREFUSED) && !reached.Load():
			final := &shortened{"no node listens at this default address", fmt.Errorf("%w: %w", client.ErrOtherCluster, err)}
			err = command.WithHint(final, "this command also uses the HTTP API, so add --http with the HTTP address of a node in --brokers")
		}
		return conn, err
	}
}

// library returns the Go client. The caller closes it.
func (g *globalFlags) library() (*client.Client, error) {
	config, err := g.libraryConfig()
	if err != nil {
		return nil, err
	}
	cl, err := client.New(config)
	return cl, command.Usage(err)
}

// streamLibrary is like library, for commands that can do all their work over HTTP.
func (g *globalFlags) streamLibrary() (*client.Client, error) {
	config, err := g.libraryConfig()
	if err != nil {
		return nil, err
	}
	if g.httpNamed && !g.brokersNamed { // The default broker may be in another cluster.
		config.Brokers = nil
	}
	cl, err := client.New(config)
	return cl, command.Usage(err)
}

// checkDefaultBroker returns an error if only --http names a cluster, and the default broker is in
// another one.
func (g *globalFlags) checkDefaultBroker(ctx context.Context) error {
	if g.brokersNamed || !g.httpNamed {
		return nil
	}
	cl, err := g.library()
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	return cl.CheckCluster(ctx)
}
