package framework

import (
	"context"
	"flag"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/servicecmd"
	"github.com/stela-db/stela/services/framework/internal/survey"
)

// An App is a program with the command line of Main that sets up its service itself, because it has
// flags or routes of its own.
type App struct {
	// Name is the service's name.
	Name string
	// Address is the default of --listen and --service.
	Address string
	// Data is the default of --data. If it is empty, the program has no state and no such flag.
	Data string
	// ServeOnly leaves out status, parked and rebuild, for a program that runs no Service.
	ServeOnly bool
	// Flags declares further flags for serving. An error of check, which runs after parsing, is
	// reported as wrong usage. Both functions may be nil.
	Flags func(flags *flag.FlagSet) (check func() error)
	// Serve runs the service until ctx ends. The listener is open and the log has responded.
	Serve func(ctx context.Context, host Host) error
	// Plan returns the definition that Serve runs. If it is set, the program has the subcommand plan.
	Plan func() Definition
}

// A Host is what the common flags give an App.
type Host struct {
	// Config is ready for New, except for Topics. If the program logs in to the log, Guard admits
	// only the operations API, so an App with further routes must replace it.
	Config
	// Cluster is the configuration of Config.Client.
	Cluster client.Config
}

// Main runs the program and exits.
func (a App) Main() { servicecmd.Main(a.program()) }

func (a App) program() servicecmd.Program {
	p := servicecmd.Program{
		Name: a.Name, Address: a.Address, Data: a.Data, ServeOnly: a.ServeOnly, Flags: a.Flags,
		CheckpointTopic: checkpoints.TopicOf(a.Name),
		Serve:           func(ctx context.Context, host servicecmd.Host) error { return a.Serve(ctx, hostOf(host)) },
	}
	if a.Plan != nil {
		p.Plan = func() []survey.Component { return surveyed(a.Plan()) }
	}
	return p
}
