package endurance

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/tests/testcluster"
)

// settledRun is the shortest run whose caches are full after its first quarter.
const settledRun = 40 * time.Minute

// A series is one resource of one process.
type series struct {
	program, unit string
	noise         float64
}

func (s *site) sampleUsage() {
	for _, p := range s.programs() {
		if !p.spared {
			continue
		}
		add := func(unit string, noise, value float64) {
			key := series{p.name, unit, noise}
			s.usage[key] = append(s.usage[key], value)
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.running.ID()))
		s.check(err)
		add("MiB of memory", 16, s.numberAfter("RssAnon:", status)/1024)
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.running.ID()))
		s.check(err)
		add("open files", 16, float64(len(files)))
		if p == s.nodes[0].program { // The services do not report their goroutines.
			var text []byte
			s.eventually("the metrics of "+p.name, func(ctx context.Context) (err error) {
				text, err = testcluster.Get(ctx, s.config.Security, s.config.HTTP[0]+"/metrics")
				return err
			})
			add("goroutines", 32, s.numberAfter("go_goroutines", text))
			var bytes int64
			eachFile(path(p.name), func(_ string, size int64) { bytes += size })
			add("MiB on disk", 32, float64(bytes>>20))
		}
	}
}

func (s *site) numberAfter(name string, text []byte) float64 {
	match := regexp.MustCompile(`(?m)^` + name + `\S*\s+(\d+)`).FindSubmatch(text)
	if match == nil {
		s.t.Fatalf("%s is missing from %s", name, text)
	}
	number, err := strconv.ParseFloat(string(match[1]), 64)
	s.check(err)
	return number
}

// eachFile leaves out what is deleted meanwhile.
func eachFile(dir string, visit func(name string, size int64)) {
	_ = filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error { // It gets no error from here.
		if err == nil && info.Mode().IsRegular() {
			visit(name, info.Size())
		}
		return nil
	})
}

// checkUsage compares the medians of the second and the last quarter of the faults.
func (s *site) checkUsage() {
	byName := func(a, b series) int { return cmp.Compare(a.program+a.unit, b.program+b.unit) }
	for _, key := range slices.SortedFunc(maps.Keys(s.usage), byName) {
		var medians [4]float64
		for i, values := 0, s.usage[key]; i < len(medians) && len(values) >= len(medians); i++ {
			quarter := slices.Sorted(slices.Values(values[i*len(values)/4 : (i+1)*len(values)/4]))
			medians[i] = quarter[len(quarter)/2]
		}
		s.logf("%-14s %-14s by quarter: %5.0f", key.program, key.unit, medians)
		if *length >= settledRun && medians[3] > 1.2*medians[1]+key.noise {
			s.t.Errorf("the %s of %s do not level off", key.unit, key.program)
		}
	}
	if *length < settledRun {
		s.logf("NOT CHECKED: only a run of %s shows whether these level off", settledRun)
	}
}
