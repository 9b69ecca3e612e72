package servicecmd

import (
	"context"
	"flag"
	"io"
	"log/slog"
	"net"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/framework/internal/survey"
)

// A Process is the surroundings of a command line.
type Process struct {
	Name     string // in help texts and errors
	Out, Err io.Writer
	Getenv   func(string) string
}

// A Program is what the command line has to know about the service or the components that it runs.
type Program struct {
	// Name is the name of the service, or that of all components together.
	Name string
	// Address and Data are the defaults of --listen and --data. Without Data there is no such flag.
	Address, Data string
	// Topic and CheckpointTopic are those of the service, as far as they are known before it serves.
	Topic, CheckpointTopic string
	// Components is nil for an App, which defines its service only when it serves.
	Components []Component
	// Shared says that the program runs MainAll, so each component has a subdirectory and is chosen with --component.
	Shared bool
	// ServeOnly leaves out all other subcommands.
	ServeOnly bool
	// PersonalTopics are the folded topics that may have personal data.
	PersonalTopics []string
	// Invalid is a mistake in the declarations, which every subcommand reports.
	Invalid error

	// Flags declares further flags for serving, and returns their check. Both functions may be nil.
	Flags func(flags *flag.FlagSet) (check func() error)
	// Routes lists the routes for the help. It is nil if Components is.
	Routes func() []string
	// Serve runs the program until ctx ends.
	Serve func(ctx context.Context, host Host) error
	// Plan returns what Serve would run, once the flags are parsed. Without it there is no subcommand plan.
	Plan func() []survey.Component
}

func (p *Program) hasPersonalData() bool { return len(p.PersonalTopics) > 0 }

// A Component names the places where one component stores data.
type Component struct {
	Name            string
	CheckpointTopic string
	// Topic is "" for a read model, which has no RoutesTopic and no Group either.
	Topic, RoutesTopic, Group string
	// SharesRows says that events of several keys may change one row of a read model.
	SharesRows bool
	// OpenExternal is nil unless the rows are in PostgreSQL.
	OpenExternal external.Opener
}

// A Host is what the flags give a program that serves. The listener is open, and the log has responded.
type Host struct {
	Cluster         client.Config
	Client          *client.Client
	Logger          *slog.Logger
	Listener        net.Listener
	Address         string
	AllowedHosts    []string
	Data            string
	KeyTopic        string
	SkipStreamCheck bool
}
