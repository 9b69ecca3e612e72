package framework

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework/internal/servicecmd"
	"github.com/stela-db/stela/services/internal/feed"
	"github.com/stela-db/stela/services/internal/gatekeeper"
)

// MainAll is Main for several components. They share one listener, one login and one data
// directory, in which each has a subdirectory. They still talk to each other only through the log,
// so a component can move to another program. If one component fails, the program exits.
//
// /readyz, /metrics and /ops/status cover all components, and ?component=NAME selects one for any
// route of the operations API. The subcommands have the flag --component for the same purpose.
//
// The arguments may also be the results of Route, PublicRoute and Middleware.
func MainAll(name string, components ...Component) {
	servicecmd.Main(sharedProgramOf(name, components))
}

// RunAll is Run for the command line of MainAll.
func (p Program) RunAll(ctx context.Context, name string, components []Component, args []string) int {
	return servicecmd.Run(ctx, servicecmd.Process(p), sharedProgramOf(name, components), args)
}

func sharedProgramOf(name string, components []Component) servicecmd.Program {
	checkName("program", name, false)
	components, own := splitExtensions(components)
	if len(components) == 0 {
		mistake("program %s has no components", name)
	}
	names, owners := map[string]bool{}, map[string]string{}
	for _, component := range components {
		d := component.Definition()
		name, directory := strings.ToLower(d.Name), strings.ToLower(d.StoredName()) // Some file systems ignore case.
		checkName("component", d.Name, names[name])
		checkName("component", d.StoredName(), names[directory])
		if owner := owners[d.Topic]; owner != "" && d.Topic != "" {
			mistake("%s and %s both append to topic %s: give each its own", owner, d.Name, d.Topic)
		}
		names[name], names[directory], owners[d.Topic] = true, true, d.Name
	}
	p := describeProgram(name, components, own.routes)
	p.Shared, p.Data = true, "./"+name+"-data"
	p.Serve = func(ctx context.Context, host servicecmd.Host) error {
		return serveAll(ctx, name, components, own, hostOf(host), personal.NewKeys(host.Client, host.KeyTopic))
	}
	return p
}

// work is Run without the listener.
func (s *Service) work(ctx context.Context) error {
	s.started = s.config.Now()
	ctx, stop := context.WithCancel(ctx)
	var logging sync.WaitGroup
	defer logging.Wait()
	defer stop()
	logging.Go(func() { s.logParked(ctx) })
	return s.sessions(ctx)
}

// prepare creates the service of a component, and returns its routes.
func prepare(component Component, host Host, keys *personal.Keys) *routes {
	definition := component.Definition()
	routes := newRoutes(component, definition.WithKeys(keys))
	host.Topics, host.Guard = component.Topics(), gatekeeper.New(host.Cluster, routes.permissions(), host.Logger)
	routes.addTo(New(routes.definition, host.Config))
	return routes
}

// serveAll runs the components and their listener until ctx ends or one of them fails.
func serveAll(ctx context.Context, name string, components []Component, extensions extensions, host Host, keys *personal.Keys) error {
	host.deployment = newDeployment(host.Config, definitionsOf(components), true)
	router := newRouter(name, host.Config)
	tasks := []func(context.Context) error{
		func(ctx context.Context) error { return router.web.Run(ctx, host.Address, host.Listen) },
	}
	for _, component := range components {
		name, own := new(component.Definition()).StoredName(), host
		own.State.Dir = filepath.Join(host.State.Dir, name)
		routes := prepare(component, own, keys)
		router.add(routes)
		tasks = append(tasks, routes.service.work)
	}
	router.mount(host, extensions)

	ctx, stop := context.WithCancel(feed.Share(ctx))
	defer stop()
	failures := make([]error, len(tasks))
	var running sync.WaitGroup
	for i, task := range tasks {
		running.Go(func() {
			// Pebble ends a goroutine whose database has failed, and the task then returns nothing.
			failures[i] = fmt.Errorf("a database in %s has failed; check the disk", host.State.Dir)
			defer stop()
			failures[i] = task(ctx)
		})
	}
	running.Wait()
	return errors.Join(failures...)
}
