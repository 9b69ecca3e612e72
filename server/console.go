package server

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/api/console"
)

// Console is what a node's web console offers. It does not restrict the HTTP API; ACLs do that.
type Console string

// The values of Console.
const (
	ConsoleOn       Console = "on"
	ConsoleReadOnly Console = "read-only"
	ConsoleOff      Console = "off"
)

func (c Console) validate() error {
	if all := []Console{ConsoleOn, ConsoleReadOnly, ConsoleOff}; !slices.Contains(all, c) {
		return fmt.Errorf("console %q: use one of %s", c, join(all))
	}
	return nil
}

// mount returns the function that adds the console to the HTTP server, or nil.
func (c Console) mount() func(*httpserver.Server, *metrics.HTTP) {
	if c == ConsoleOff {
		return nil
	}
	return console.New(c == ConsoleReadOnly).Mount
}

// ConsoleURL returns the address of the node's web console, or "" if it has none.
func (s *Server) ConsoleURL() string {
	switch {
	case s.config.Console == ConsoleOff:
		return ""
	case s.config.TLS == TLSOff:
		return "http://" + s.addresses.HTTP + console.Path
	}
	return "https://" + s.addresses.HTTP + console.Path
}
