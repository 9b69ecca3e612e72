package cli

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
	"github.com/stela-db/stela/internal/network"
)

// LibraryConfig returns the configuration of the Go client, for Kafka and HTTP.
func (g *Globals) LibraryConfig() (client.Config, error) {
	security, err := g.Security(Environment, g.Getenv)
	if err != nil {
		return client.Config{}, err
	}
	config := client.Config{Brokers: g.Brokers, ClientID: "stela", Security: security, SameCluster: g.BrokersNamed}
	config.Logger = slog.New(&command.StorageWait{Out: g.Err})
	for text := range strings.SplitSeq(g.HTTP, ",") {
		address, err := g.HTTPAddress("http", text)
		if err != nil {
			return config, err
		}
		config.HTTP = append(config.HTTP, address)
	}
	if g.BrokersNamed && !g.HTTPNamed {
		config.Dial = dialWithGuessedHTTP(g.HTTP)
	}
	return config, nil
}

// dialWithGuessedHTTP keeps the client from waiting for a default HTTP address at which no node has ever
// responded. The client dials it only after the brokers have responded, so their node listens elsewhere.
func dialWithGuessedHTTP(guess string) func(context.Context, string, string) (net.Conn, error) {
	var reached atomic.Bool
	dialer := &network.Dialer{Timeout: DialTimeout}
	return func(ctx context.Context, protocol, address string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, protocol, address)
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

// Library returns the Go client. The caller closes it.
func (g *Globals) Library() (*client.Client, error) {
	config, err := g.LibraryConfig()
	if err != nil {
		return nil, err
	}
	cl, err := client.New(config)
	return cl, command.Usage(err)
}

// StreamLibrary is like library, for commands that can do all their work over HTTP.
func (g *Globals) StreamLibrary() (*client.Client, error) { return g.AppendLibrary(false) }

// AppendLibrary is StreamLibrary for a command that appends. If the user has chosen the ids, the events may be in
// their streams already, however long ago.
func (g *Globals) AppendLibrary(chosenIDs bool) (*client.Client, error) {
	config, err := g.LibraryConfig()
	if err != nil {
		return nil, err
	}
	if g.HTTPNamed && !g.BrokersNamed { // The default broker may be in another cluster.
		config.Brokers = nil
	}
	config.WholeStreams = chosenIDs
	cl, err := client.New(config)
	return cl, command.Usage(err)
}

// CheckDefaultBroker returns an error if only --http names a cluster, and the default broker is in
// another one.
func (g *Globals) CheckDefaultBroker(ctx context.Context) error {
	if g.BrokersNamed || !g.HTTPNamed {
		return nil
	}
	cl, err := g.Library()
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	return cl.CheckCluster(ctx)
}
