// Package interfaces times each feature of Stela through each interface that offers it.
//
// A cell is one operation through one interface. It runs against two nodes, of which the second has ten times the
// data, topics, groups and so on. Its cost is the CPU time of the client and the servers for each item, such as a
// record or a request. The cost says little by itself, so it is compared with that of a simpler cell, the baseline,
// and with its own cost on the smaller node.
package interfaces

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// sizeFactor is how many times as much of everything the large node gets.
	sizeFactor = 10
	// stepTimeout ends a cell or a preparation that waits for items which never come.
	stepTimeout = 2 * time.Minute
)

// A Node is a running node without any topics.
type Node struct {
	Kafka, HTTP string
	PID         int
	Dir         string    // a directory for the files of the cells
	Log         io.Writer // gets the output of the node's shop
}

// Settings configure a run.
type Settings struct {
	Small, Large Node
	Stela, Shop  string // the programs; without the shop, the cells of services are left out
	Port         int    // the first port to try for the shops
	Records      int    // in the topics of the large node; all other sizes follow from it
	Seed         uint64
	Trials       int            // of each cell at each size; the median counts
	Cells        *regexp.Regexp // selects cells by their full names; their baselines run too
}

// A Result has the figures of one cell. They are for each item, on the large node.
type Result struct {
	Name            string  // the feature, the interface and the operation
	Err             error   // why there are no figures
	Client, Servers float64 // CPU-seconds
	Baseline        string
	Ratio           float64 // the cost divided by that of the Baseline; 0 without one
	Growth          float64 // the cost divided by that on the small node
}

// A feature has the cells that share a preparation.
type feature struct {
	name    string
	prepare action
	cells   []cell
}

// A cell is one operation through one interface.
type cell struct {
	name     string // unique among all features
	items    string // the name of the count by which its cost is divided
	baseline string // the name of an earlier cell, or ""
	shows    string // a text that the output must have for each item, so that a cell cannot get cheap by doing less
	run      action
}

// A cost is CPU time in seconds.
type cost struct{ client, servers float64 }

func (c cost) total() float64 { return c.client + c.servers }

// Run measures the cells and reports each one at once. The failure of a cell is a result.
func Run(ctx context.Context, settings Settings, report func(Result) error) error {
	var sites [2]*site
	for i, node := range []Node{settings.Small, settings.Large} {
		s, err := newSite(settings, node, []int{settings.Records / sizeFactor, settings.Records}[i])
		if err != nil {
			return err
		}
		defer s.close()
		sites[i] = s
	}
	if err := prepare(ctx, sites, fillTopics()); err != nil {
		return err
	}
	costs := map[string]float64{}
	for _, f := range selected(features(), settings.Cells) {
		unprepared := prepare(ctx, sites, f.prepare)
		for _, c := range f.cells {
			result := Result{Err: unprepared}
			if unprepared == nil {
				result = measure(ctx, sites, c, costs)
			}
			result.Name = f.nameOf(c)
			if err := cmp.Or(ctx.Err(), report(result)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *feature) nameOf(c cell) string { return f.name + ", " + c.name }

// selected returns the cells that match, and their baselines.
func selected(all []feature, pattern *regexp.Regexp) []feature {
	wanted := map[string]bool{}
	for _, f := range all {
		for _, c := range f.cells {
			if pattern.MatchString(f.nameOf(c)) {
				wanted[c.name], wanted[c.baseline] = true, true
			}
		}
	}
	for i := range all {
		all[i].cells = slices.DeleteFunc(all[i].cells, func(c cell) bool { return !wanted[c.name] })
	}
	return slices.DeleteFunc(all, func(f feature) bool { return len(f.cells) == 0 })
}

func prepare(ctx context.Context, sites [2]*site, a action) error {
	for _, s := range sites {
		if err := s.do(ctx, a); err != nil {
			return fmt.Errorf("prepare the data: %w", err)
		}
	}
	return nil
}

// measure runs a cell on both sites in turn, and adds its cost to costs.
func measure(ctx context.Context, sites [2]*site, c cell, costs map[string]float64) Result {
	var trials [2][]cost
	for range sites[0].Trials {
		for i, s := range sites {
			spent, err := s.trial(ctx, c)
			if err != nil {
				return Result{Err: err}
			}
			trials[i] = append(trials[i], spent)
		}
	}
	small, large := median(trials[0]), median(trials[1])
	costs[c.name] = large.total()
	result := Result{Client: large.client, Servers: large.servers, Growth: large.total() / small.total()}
	if baseline := costs[c.baseline]; baseline > 0 {
		result.Baseline, result.Ratio = c.baseline, large.total()/baseline
	}
	return result
}

func median(costs []cost) cost {
	slices.SortFunc(costs, func(a, b cost) int { return cmp.Compare(a.total(), b.total()) })
	return costs[(len(costs)-1)/2]
}

// trial runs a cell once, and returns its cost for each item.
func (s *site) trial(ctx context.Context, c cell) (cost, error) {
	s.counts["run"]++
	s.startMeter()
	if err := s.do(ctx, c.run); err != nil {
		return cost{}, err
	}
	used, items := s.usedCPU(), s.counts[c.items]
	printed, err := s.printed()
	if err != nil {
		return cost{}, err
	}
	if shown := bytes.Count(printed, []byte(c.shows)); c.shows != "" && shown < items {
		return cost{}, fmt.Errorf("the output has %q only %d times for %d items: %.200s", c.shows, shown, items, printed)
	}
	return cost{(used.client - s.started.client) / float64(items), (used.servers - s.started.servers) / float64(items)}, nil
}

// startMeter discards the cost and the output so far.
func (s *site) startMeter() {
	s.responses.Reset()
	s.hasPrinted, s.started = false, s.usedCPU()
}

// usedCPU returns the CPU time so far. The clients are this process, the commands that it has waited for, and the drivers.
func (s *site) usedCPU() cost {
	used := cost{servers: processCPU(s.node.PID)}
	if s.shop != nil {
		used.servers += processCPU(s.shop.ID())
	}
	for _, d := range s.drivers {
		used.client += processCPU(d.cmd.Process.Pid)
	}
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		if syscall.Getrusage(who, &usage) == nil {
			used.client += time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
		}
	}
	return used
}

// processCPU returns the CPU-seconds of a running process, or 0 on other systems than Linux. It reads the clock that
// clock_getcpuclockid names, because /proc counts in steps of 10 ms, which is more than many cells take.
func processCPU(pid int) float64 {
	var used unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|2), &used) != nil {
		return 0
	}
	return time.Duration(used.Nano()).Seconds()
}
