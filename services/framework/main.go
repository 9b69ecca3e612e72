package framework

import (
	"cmp"
	"context"
	"io"
	"net"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework/internal/servicecmd"
	"github.com/stela-db/stela/services/framework/internal/survey"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/state"
)

const defaultAddress = "127.0.0.1:8080"

// Main runs a component as a program and exits. Without a subcommand, the program creates the
// component's topics and serves it until SIGINT or SIGTERM:
//
//	GET  /NAME/{id}          the state of a stream
//	POST /NAME/{id}/COMMAND  a command, with its id in the header Idempotency-Key
//
// The subcommands status, calls, timers, parked and rebuild call a running instance, and plan, confirm-restore and reset
// call the log. A component with personal fields also has forget. --help describes them.
func Main(component Component) { servicecmd.Main(programOf(component)) }

// A Program is the surroundings of a component's command line. Main uses those of the process, and
// a test can supply its own. All fields are required.
type Program struct {
	// Name is the program's name in help texts and errors.
	Name     string
	Out, Err io.Writer
	Getenv   func(string) string
}

// Run executes one command line, given without the program's name. It returns the exit status: 0,
// 1 after a failure or 2 after wrong usage. A service stops when ctx ends.
func (p Program) Run(ctx context.Context, component Component, args []string) int {
	return servicecmd.Run(ctx, servicecmd.Process(p), programOf(component), args)
}

func programOf(component Component) servicecmd.Program {
	d := component.Definition()
	p := describeProgram(d.Name, []Component{component}, nil)
	if p.Topic = d.Topic; d.external == nil {
		p.Data = "./" + d.StoredName() + "-data"
	}
	p.Serve = func(ctx context.Context, host servicecmd.Host) error {
		return prepare(component, hostOf(host), personal.NewKeys(host.Client, host.KeyTopic)).service.Run(ctx)
	}
	return p
}

// describeProgram returns what the command lines of Main and MainAll have in common.
func describeProgram(name string, components []Component, own []*extension) servicecmd.Program {
	definitions := definitionsOf(components)
	p := servicecmd.Program{Name: name, Address: defaultAddress}
	p.Plan = func() []survey.Component { return surveyed(definitions...) }
	p.Routes = func() (all []string) {
		for i, component := range components {
			for _, r := range newRoutes(component, definitions[i]).all() {
				all = append(all, r.method+" "+r.path)
			}
		}
		for _, e := range own {
			all = append(all, e.route())
		}
		return all
	}
	for _, d := range definitions {
		p.Invalid = cmp.Or(p.Invalid, d.Validate())
		c := servicecmd.Component{Name: d.Name, Topic: d.Topic, CheckpointTopic: d.checkpointTopic(), RoutesTopic: d.routesTopic(), Group: d.group()}
		c.SharesRows = d.sharesRows
		if d.external != nil {
			c.OpenExternal = d.external.open
		}
		p.Components = append(p.Components, c)
		if d.personal.used {
			p.PersonalTopics = append(p.PersonalTopics, d.foldedTopics()...)
		}
	}
	return p
}

func definitionsOf(components []Component) (definitions []Definition) {
	for _, c := range components {
		definitions = append(definitions, c.Definition())
	}
	return definitions
}

func hostOf(h servicecmd.Host) Host {
	return Host{
		Cluster: h.Cluster,
		Client:  h.Client, State: state.Config{FS: state.OSFS(), Dir: h.Data, Logger: h.Logger},
		Address: h.Address, AllowedHosts: h.AllowedHosts, Listen: func(string) (net.Listener, error) { return h.Listener, nil },
		Guard: gatekeeper.New(h.Cluster, nil, h.Logger), Logger: h.Logger, SkipStreamCheck: h.SkipStreamCheck,
	}
}
