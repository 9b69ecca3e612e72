package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindOrders after the orders themselves.
const (
	partRebuild        = "rebuild " // followed by the name of a service
	partSlowestRebuild = "slowest rebuild"
)

// rebuiltRoles are the services whose state comes from the log.
var rebuiltRoles = []string{"order", "payment", "inventory", "shipping", "query"}

// orders measures a shop in one process. If the load saturates it, the rebuild of each service follows.
func (s *shop) orders(ctx context.Context) error {
	if s.config.Rate > 0 {
		s.add("shop", s.port, shopRoles...)
		return s.withLoad(ctx, orderShipped, func(l *orderLoad) error { return l.measureOrders(ctx) })
	}
	s.add("shop", s.port, shopRoles[:coreRoles]...)
	if err := s.withLoad(ctx, orderShipped, func(l *orderLoad) error { return l.measureOrders(ctx) }); err != nil {
		return err
	}
	return s.rebuildAll(ctx)
}

func (l *orderLoad) measureOrders(ctx context.Context) error {
	m, err := l.measureCosts(ctx, func() (_ int64, err error) {
		if l.config.Rate == 0 {
			err = l.saturate(ctx, "measure", int(l.config.Records))
		} else {
			l.reportProgress("measure", 0)
			err = l.steady(ctx, func() error { return sleep.For(ctx, l.config.Limit) })
		}
		if err := cmp.Or(err, l.rejection); err != nil {
			return 0, err
		}
		return int64(len(l.due)), l.drain(ctx)
	})
	if err != nil {
		return err
	}
	return l.report(m)
}

// measureCosts returns the rate and the costs of the orders whose number work returns.
func (s *shop) measureCosts(ctx context.Context, work func() (int64, error)) (measurement, error) {
	cpu := func() Figures {
		nodes, services := s.kernel.ProcessCPU(s.cluster.processes()), s.kernel.ProcessCPU(s.services.processes())
		return Figures{
			FigureOrderCPU: nodes + services, FigureOrderNodeCPU: nodes, FigureOrderServiceCPU: services,
			FigureOrderClientCPU: processCPUSeconds(),
		}
	}
	m := newMeter(s.kernel, s.subject(s.cluster.Cluster))
	first, err := m.read(ctx)
	if err != nil {
		return measurement{}, err
	}
	machine, before, start := first.cpu, cpu(), time.Now()
	completed, err := work()
	if err != nil {
		return measurement{}, err
	}
	seconds, orders := time.Since(start).Seconds(), float64(completed)
	figures := Figures{FigureSeconds: seconds, FigureOrderRate: orders / seconds}
	for name, after := range cpu() {
		if after > 0 { // Only Linux has the CPU time of other processes.
			figures[name] = 1000 * (after - before[name]) / orders
		}
	}
	if after := s.kernel.CPU(); after.total > machine.total {
		figures[FigureStolen] = (after.stolen - machine.stolen) / (after.total - machine.total)
		figures[FigureBusy] = (after.busy - machine.busy) / (after.total - machine.total)
	}
	last, err := m.read(ctx)
	if err := cmp.Or(err, s.check()); err != nil {
		return measurement{}, err
	}
	figures.addCounts(&first, &last, orders)
	return measurement{started: start, config: s.config, figures: figures}, nil
}

// rebuildAll stops the services and rebuilds each of them from the log in an empty directory.
func (s *shop) rebuildAll(ctx context.Context) error {
	live := make([]struct{ Digest string }, len(rebuiltRoles))
	for i, role := range rebuiltRoles {
		if err := s.get(ctx, s.url(role, "/ops/state/digest"), &live[i]); err != nil {
			return err
		}
	}
	s.web.CloseIdleConnections()
	s.services.Stop()
	slowest := measurement{part: partSlowestRebuild, started: time.Now(), config: s.config, figures: Figures{}}
	for i, role := range rebuiltRoles {
		s.reportProgress(partRebuild+role, 0)
		start := time.Now()
		figures, err := s.rebuild(ctx, role, live[i].Digest)
		if err != nil {
			return fmt.Errorf("rebuild %s: %w", role, err)
		}
		for _, name := range []string{FigureRebuildRate, FigureReplayRate} {
			if i == 0 || figures[name] < slowest.figures[name] {
				slowest.figures[name] = figures[name]
			}
		}
		if err := s.report(measurement{part: partRebuild + role, started: start, config: s.config, figures: figures}); err != nil {
			return err
		}
	}
	return s.report(slowest)
}

// rebuild runs "shop rebuild" and checks that the new state has the given digest.
func (s *shop) rebuild(ctx context.Context, role, digest string) (Figures, error) {
	command := s.command("rebuilt", s.port, "rebuild", role, "-o", "json")
	cmd := exec.CommandContext(ctx, command.Path, command.Args...)
	var complaint strings.Builder
	cmd.Env, cmd.Stderr = command.Env, &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(complaint.String()))
	}
	var results [1]struct {
		Events, Seconds, EventsPerSecond float64
		DigestRebuilt                    string
	}
	if err := json.Unmarshal(out, &results); err != nil {
		return nil, fmt.Errorf("decode the result: %w", err)
	}
	got := results[0]
	if digest == "" || got.DigestRebuilt != digest {
		return nil, fmt.Errorf("the new state has digest %q, but the live state had %q", got.DigestRebuilt, digest)
	}
	return Figures{FigureSeconds: got.Seconds, FigureRebuildRate: got.Events / got.Seconds, FigureReplayRate: got.EventsPerSecond}, nil
}
