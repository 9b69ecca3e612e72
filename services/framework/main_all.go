package framework

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/internal/feed"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/web"
)

// MainAll is Main for several components. They share one listener, one login and one data
// directory, in which each has a subdirectory. They still talk to each other only through the log,
// so a component can move to another program. If one component fails, the program exits.
//
// /readyz, /metrics and /ops/status cover all components, and ?component=NAME selects one for any
// route of the operations API. The subcommands have the flag --component for the same purpose.
func MainAll(name string, components ...Component) {
	runProcess(newSharedCommandLine(name, components))
}

// RunAll is Run for the command line of MainAll.
func (p Program) RunAll(ctx context.Context, name string, components []Component, args []string) int {
	c := newSharedCommandLine(name, components)
	c.Program = p
	return c.report(c.run(ctx, args))
}

func newSharedCommandLine(name string, components []Component) *commandLine {
	checkName("program", name, false)
	if len(components) == 0 {
		mistake("program %s has no components", name)
	}
	c := &commandLine{components: components, shared: true, definition: Definition{Name: name}}
	c.app = App{Address: defaultAddress, Data: "./" + name + "-data", Serve: c.serveAll}
	names, owners := map[string]bool{}, map[string]string{}
	for _, component := range components {
		d := component.Definition()
		directory := strings.ToLower(d.Name) // Some file systems ignore case.
		checkName("component", d.Name, names[directory])
		if owner := owners[d.Topic]; owner != "" && d.Topic != "" {
			mistake("%s and %s both append to topic %s: give each its own", owner, d.Name, d.Topic)
		}
		names[directory], owners[d.Topic] = true, d.Name
		if d.personal.used {
			c.definition.personal.used = true
			c.definition.Folds = append(c.definition.Folds, d.foldedTopics()...)
		}
	}
	return c
}

// A runner is a component that is ready to run, either alone or behind the listener of MainAll.
type runner interface {
	// Run serves the routes and does the work.
	Run(ctx context.Context) error
	// work is Run without the listener.
	work(ctx context.Context) error
	// server has the routes, including those of the operations API.
	server() *web.Server
	Ready() error
	Status(ctx context.Context) Status
	addMetrics(ctx context.Context, m *web.Metrics)
}

func (s *Service) server() *web.Server { return s.web }

func (s *Service) work(ctx context.Context) error {
	s.started = s.config.Now()
	return s.sessions(ctx)
}

// newRunner prepares a component. It also returns the permissions of the component's own routes.
func newRunner(component Component, host Host, keys *personal.Keys) (runner, map[string]gatekeeper.Permission) {
	definition := component.Definition()
	routes := newRoutes(component, definition.WithKeys(keys))
	permissions := routes.permissions()
	host.Topics, host.Guard = component.Topics(), gatekeeper.New(host.Cluster, permissions, host.Logger)
	routes.addTo(New(routes.definition, host.Config))
	return routes.service, permissions
}

// serveAll runs the components and their listener until ctx ends or one of them fails.
func (c *commandLine) serveAll(ctx context.Context, host Host) error {
	keys, permissions := personal.NewKeys(host.Client, c.keyTopic), map[string]gatekeeper.Permission{}
	router := newRouter(c.definition.Name, host.Config)
	tasks := []func(context.Context) error{
		func(ctx context.Context) error { return router.web.Run(ctx, host.Address, host.Listen) },
	}
	for _, component := range c.components {
		name, own := component.Definition().Name, host
		own.State.Dir = filepath.Join(host.State.Dir, name)
		r, needed := newRunner(component, own, keys)
		maps.Copy(permissions, needed)
		router.add(name, r)
		tasks = append(tasks, r.work)
	}
	router.web.Protect(gatekeeper.New(host.Cluster, permissions, host.Logger))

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
