package matrix

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/web"
)

const (
	// patience bounds each wait for a system: for its start, its recovery and its backlog.
	patience     = 45 * time.Second
	pollInterval = 50 * time.Millisecond
	nodes        = 3
	ports        = int(baseline.Loyalty) + 1
)

// A system is a running design with its provider. Each experiment gets a new one.
type system struct {
	design    design
	bin       string // the directory of the unchanged binaries
	dir       string
	port      int
	log       *os.File
	front     *web.Client
	cluster   *bench.Cluster // has no nodes in a baseline
	processes map[baseline.Role]*bench.Node
	probes    int
}

// prepare returns a system whose processes have not been started.
func (r *runner) prepare(ctx context.Context, d design) (s *system, err error) {
	s = &system{design: d, dir: filepath.Join(r.dir, "data"), cluster: &bench.Cluster{}, processes: map[baseline.Role]*bench.Node{}}
	if s.bin, err = r.build(ctx, d.architecture, change{}); err != nil {
		return nil, err
	}
	if s.port, err = process.FreePorts("127.0.0.1", r.Port, ports); err != nil {
		return nil, err
	}
	if d.onLog {
		stela := bench.Stela{Extra: []string{"--log-level", "warn"}}
		if s.cluster, err = stela.Prepare(ctx, bench.Layout{Dir: s.dir, Nodes: nodes, Port: s.port + ports}); err != nil {
			return nil, err
		}
	}
	s.install(d.provider, s.bin)
	for _, p := range d.programs {
		s.install(p, s.bin)
	}
	s.front = s.client(baseline.Front)
	s.log, err = os.Create(filepath.Join(r.dir, "processes.log"))
	return s, err
}

// install returns the process that runs a program from a directory. In the log, its port names it.
func (s *system) install(p program, bin string) *bench.Node {
	data := filepath.Join(s.dir, p.name())
	s.processes[p.role] = &bench.Node{ID: int32(s.port + int(p.role)), Data: data, Command: process.Config{
		Path: filepath.Join(bin, p.name()), Env: []string{}, // The user's variables must not configure it.
		Args: s.design.arguments(p.role, s.port, data, s.cluster),
	}}
	return s.processes[p.role]
}

func (s *system) client(role baseline.Role) *web.Client {
	return web.NewClient(baseline.Address(s.port, role), nil)
}

func group(processes ...*bench.Node) *bench.Cluster { return &bench.Cluster{Nodes: processes} }

// all returns the nodes, the programs and the provider.
func (s *system) all() *bench.Cluster {
	return group(slices.AppendSeq(slices.Clone(s.cluster.Nodes), maps.Values(s.processes))...)
}

// pids returns the processes that belong to the design, which the provider does not.
func (s *system) pids() (pids []int) {
	for _, p := range s.all().Nodes {
		if p != s.processes[baseline.Provider] {
			pids = append(pids, p.PID())
		}
	}
	return pids
}

// start starts all processes and waits until they have shipped an order.
func (s *system) start(ctx context.Context) error {
	if err := s.all().Start(s.log); err != nil {
		return err
	}
	for role := range s.processes {
		if err := s.awaitReady(ctx, role); err != nil {
			return err
		}
	}
	return s.probe(ctx)
}

func (s *system) close() error {
	s.all().Kill()
	s.front.Close()
	return errors.Join(s.log.Close(), os.RemoveAll(s.dir))
}

// deploy starts programs from a directory, one after another. It first stops their old processes.
func (s *system) deploy(ctx context.Context, programs []program, bin string) error {
	for _, p := range programs {
		if old := s.processes[p.role]; old != nil {
			group(old).Stop()
		}
		if err := s.install(p, bin).Start(s.log); err != nil {
			return err
		}
		if err := s.awaitReady(ctx, p.role); err != nil {
			return err
		}
	}
	return nil
}

func (s *system) awaitReady(ctx context.Context, role baseline.Role) error {
	client := s.client(role)
	defer client.Close()
	return s.await(ctx, func() error { return call(ctx, client, web.Call{Path: "/readyz"}) })
}

var errGaveUp = fmt.Errorf("gave up after %v", patience)

// await repeats try until it succeeds, a process exits or patience runs out.
func (s *system) await(ctx context.Context, try func() error) error {
	for start := time.Now(); ; {
		err := try()
		if ended := errors.Join(ctx.Err(), s.all().Check()); err == nil || ended != nil {
			return ended
		}
		if time.Since(start) > patience {
			return fmt.Errorf("%w: %w", errGaveUp, err)
		}
		if err := sleep.For(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// observe is await for a condition whose failure is a result and not an error.
func (s *system) observe(ctx context.Context, done func() bool) error {
	err := s.await(ctx, func() error {
		if done() {
			return nil
		}
		return errors.New("not done")
	})
	if errors.Is(err, errGaveUp) {
		return nil
	}
	return err
}
