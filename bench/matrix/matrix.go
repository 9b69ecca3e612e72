// Package matrix measures one shop in three architectures: a monolith, synchronous HTTP services,
// and Stela's event-driven services.
//
// A design is a column of the matrix, and an experiment is a group of its rows. For each pair, the
// package compiles the design's programs from the repository, starts them on empty directories, and
// observes them only through their public API, the provider's ledger and the kernel's counters.
//
// This package is part of Stela's implementation, and its API may change in any release.
package matrix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stela-db/stela/bench"
)

// MinPhase is the shortest fault, which has to outlast the patience of customers.
const MinPhase = customerTimeout + time.Second

// Settings say what to measure. All fields but Update are required.
type Settings struct {
	Designs     []string      // some of Designs
	Rows        []string      // some of Rows
	Rate        int           // orders per second
	Phase       time.Duration // of a fault; the other periods are fractions of it
	Source      string        // the repository's root
	Data        string        // where a directory for binaries and data is created, and later removed
	Port        int           // the first to try
	Update      string        // a page whose other rows the report keeps
	Environment bench.Environment
	Progress    func(string)
}

// An experiment is what the matrix does to each design.
type experiment struct {
	id     string
	title  string
	method string // a paragraph for the page
	run    func(context.Context, *runner, *system) (result, error)
}

// A result is what an experiment found out about a design. All results of an experiment have the
// same figures in the same order.
type result struct {
	figures  []figure
	timeline *timeline // may be nil
}

func experiments() []experiment {
	return slices.Concat([]experiment{deployment()}, faults(), []experiment{integration(), audit(), cost()})
}

// Designs returns the names of all designs.
func Designs() (ids []string) {
	for _, d := range designs() {
		ids = append(ids, d.id)
	}
	return ids
}

// Rows returns the names of all experiments.
func Rows() (ids []string) {
	for _, e := range experiments() {
		ids = append(ids, e.id)
	}
	return ids
}

// A Report has the results of a run.
type Report struct {
	settings Settings
	designs  []design
	sections []section
}

// A section has an experiment's result for each design.
type section struct {
	experiment
	results   []result
	origin    string // the command, commit and machine of the run, in Markdown
	keptChart bool   // an earlier run has drawn the chart, and the results have no timelines
}

func (s section) hasChart() bool { return s.keptChart || s.results[0].timeline != nil }

type runner struct {
	Settings
	dir string
}

// Run measures the matrix. No process outlives it. After an error, the report has the experiments
// that were completed, and the output of the last processes stays on disk.
func Run(ctx context.Context, settings Settings) (_ *Report, err error) {
	report := &Report{settings: settings}
	report.designs = slices.DeleteFunc(designs(), func(d design) bool { return !slices.Contains(settings.Designs, d.id) })
	var earlier []section
	if settings.Update != "" {
		if earlier, err = report.load(settings.Update); err != nil {
			return report, err
		}
	}
	r, err := newRunner(settings)
	if err != nil {
		return report, err
	}
	start := time.Now()
	report.settings.Environment.DescribeMachine(r.dir)
	err = r.fill(ctx, report)
	origin := describeRun(report.settings.Environment, time.Since(start))
	for i := range report.sections {
		report.sections[i].origin = origin
	}
	if err == nil {
		report.keep(earlier)
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w; the output of the processes is in %s", err, r.dir)
		return report, errors.Join(err, os.RemoveAll(filepath.Join(r.dir, "bin")))
	}
	return report, errors.Join(ctx.Err(), os.RemoveAll(r.dir))
}

// newRunner makes the paths absolute, since the compiler runs in another directory.
func newRunner(settings Settings) (r *runner, err error) {
	r = &runner{Settings: settings}
	if r.Source, err = filepath.Abs(r.Source); err != nil {
		return nil, err
	}
	if r.Source, err = filepath.EvalSymlinks(r.Source); err != nil { // An overlay matches paths as text.
		return nil, err
	}
	if r.Data, err = filepath.Abs(r.Data); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(r.Data, 0o755); err != nil {
		return nil, err
	}
	r.dir, err = os.MkdirTemp(r.Data, "matrix-")
	return r, err
}

func (r *runner) fill(ctx context.Context, report *Report) error {
	chosen := slices.DeleteFunc(experiments(), func(e experiment) bool { return !slices.Contains(r.Rows, e.id) })
	for i, e := range chosen {
		done := section{experiment: e}
		for j, d := range report.designs {
			r.Progress(fmt.Sprintf("%d/%d %s: %s", i*len(report.designs)+j+1, len(chosen)*len(report.designs), e.id, d.id))
			measured, err := r.measure(ctx, e, d)
			if err != nil {
				return fmt.Errorf("row %s, design %s: %w", e.id, d.id, err)
			}
			done.results = append(done.results, measured)
		}
		report.sections = append(report.sections, done)
	}
	return nil
}

func (r *runner) measure(ctx context.Context, e experiment, d design) (_ result, err error) {
	s, err := r.prepare(ctx, d)
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(ctx); err != nil {
		return result{}, fmt.Errorf("start: %w", err)
	}
	return e.run(ctx, r, s)
}
