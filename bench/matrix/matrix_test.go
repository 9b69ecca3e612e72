package matrix

import (
	"math"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
)

func TestMarksFollowTheData(t *testing.T) {
	for _, c := range []struct {
		scale          scale
		baseline, ours float64
		want           string
	}{
		{counted, 0, 0, "0 (equal)"},
		{counted, 0, 1, "**0 (better)**"},
		{counted, 101, 100, "101"},
		{percent, 99.5, 100, "99.5 % (equal)"},
		{percent, 98, 100, "98 %"},
		{percent, 100, 98, "**100 % (better)**"},
		{amount, 10.5, 10, "10.5 (equal)"},
		{amount, 8, 10, "**8 (better)**"},
		{amount, 12, 10, "12"},
		{amount, math.NaN(), 10, "not measured"},
		{amount, 10, math.NaN(), "10"},
	} {
		if got := detail("", c.scale, c.baseline).against(detail("", c.scale, c.ours)); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestOutcomes(t *testing.T) {
	total := newOrder("c", 0).total()
	for name, c := range map[string]struct {
		accepted              bool
		status                string
		charged, refunded     int64
		lost, wrong, surprise bool
	}{
		"shipped":              {accepted: true, status: api.Shipped, charged: total},
		"charged twice":        {accepted: true, status: api.Shipped, charged: 2 * total, wrong: true},
		"shipped for free":     {accepted: true, status: api.Shipped, wrong: true},
		"forgotten":            {accepted: true, lost: true},
		"stuck":                {accepted: true, status: api.Paid, charged: total, lost: true, wrong: true},
		"rejected":             {},
		"rejected but charged": {status: api.Placed, charged: total, wrong: true},
		"rejected and voided":  {status: api.Refunded, charged: total, refunded: total},
		"rejected but shipped": {status: api.Shipped, charged: total, surprise: true},
	} {
		o := newOrder("c", 0)
		o.ok, o.view.Status, o.charge = c.accepted, c.status, provider.Entry{AmountMinor: c.charged, RefundedMinor: c.refunded}
		if o.lost() != c.lost || o.wronglyCharged() != c.wrong || o.shippedAfterError() != c.surprise {
			t.Errorf("%s: lost %v, wrongly charged %v, shipped after an error %v", name, o.lost(), o.wronglyCharged(), o.shippedAfterError())
		}
	}
}

func TestQuestionsNeedEvidence(t *testing.T) {
	records := []record{{order: newOrder("c", 0)}, {order: newOrder("c", 1)}, {order: newOrder("c", 2)}}
	if got := grade(records)[0].value; got != 0 {
		t.Errorf("a system that knows nothing answered %v %%", got)
	}
	start := time.Unix(1000, 0)
	records[0].due, records[0].view.Updated = start, new(start.Add(time.Minute))
	for paid, want := range map[time.Duration]float64{time.Second: 10, -time.Second: 0, time.Hour: 0} {
		records[0].history = []gateway.HistoryEvent{{Type: "payment.captured", Time: start.Add(paid)}}
		if got := grade(records)[0].value; got != want {
			t.Errorf("with a payment after %v: answered %v %%, want %v", paid, got, want)
		}
	}
}

// A run applies the patches only after several minutes, so an edit of a baseline could break them unnoticed.
func TestChangesApplyToTheSource(t *testing.T) {
	source, err := filepath.Abs("../..")
	if err == nil {
		source, err = filepath.EvalSymlinks(source)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range designs() {
		for _, c := range []change{d.paymentChange, d.loyaltyChange} {
			overlay, err := writeOverlay(source, t.TempDir(), c)
			if err != nil {
				t.Fatal(err)
			}
			// With -export, go list compiles the packages without linking them.
			args := []string{"list", "-export", "-buildvcs=false", "-overlay", overlay}
			for _, i := range c.insertions {
				args = append(args, "./"+path.Dir(i.file))
			}
			for _, dir := range c.packages {
				args = append(args, "./"+dir)
			}
			cmd := exec.CommandContext(t.Context(), "go", args...)
			cmd.Dir = source
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s with the change to %s: %v\n%s", d.id, c.name, err, out)
			}
		}
		if _, added, err := d.loyaltyChange.size("../.."); err != nil || added == 0 {
			t.Errorf("%s: loyalty has %d lines: %v", d.id, added, err)
		}
	}
	if _, err := (change{insertions: []insertion{{"go.mod", "no such line", "x"}}}).apply("../.."); err == nil {
		t.Error("a patch was applied without its context")
	}
}

func TestPageAndTimeline(t *testing.T) {
	start := time.Unix(1000, 0)
	line := &timeline{&traffic{start: start, end: start.Add(3 * bucket)}, start.Add(bucket), start.Add(2 * bucket)}
	for i, ok := range []bool{true, false, true} {
		line.orders = append(line.orders, &order{due: start.Add(time.Duration(i) * bucket), ok: ok})
	}
	line.orders[0].view = api.View{Status: api.Shipped, Updated: &line.from}
	var got []float64
	for _, point := range slices.Concat(line.successes(line.submissions()), line.backlog()) {
		got = append(got, point.Y)
	}
	if want := []float64{100, 0, 100, 1, 0, 1}; !slices.Equal(got, want) {
		t.Errorf("successes and backlog: got %v, want %v", got, want)
	}

	s := section{experiment: faults()[0]}
	for _, lost := range []float64{0, 1, 2, 3, 4, 1} {
		s.results = append(s.results, result{[]figure{headline("lost", counted, lost)}, line})
	}
	for row, report := range map[string]*Report{
		"| lost | **0 (better)** | 1 (equal) | 2 | 3 | 4 | 1 |": {designs: designs(), sections: []section{s}},
		"| lost | 0 | 1 |": {designs: designs()[:2], sections: []section{{experiment: s.experiment, results: s.results[:2]}}},
	} {
		dir := t.TempDir()
		if err := report.Write(filepath.Join(dir, "m.md")); err != nil {
			t.Fatal(err)
		}
		page, _ := os.ReadFile(filepath.Join(dir, "m.md"))
		if !strings.Contains(string(page), row) || !strings.Contains(string(page), "(m-charts/provider.svg)") {
			t.Errorf("the page lacks %q or its chart:\n%s", row, page)
		}
		if svg, err := os.ReadFile(filepath.Join(dir, "m-charts", "provider.svg")); !strings.Contains(string(svg), "monolith-queue") {
			t.Errorf("the chart lacks a design: %v", err)
		}
	}
}

func TestUpdateOfThePublishedPage(t *testing.T) {
	const published = "../../docs/shop/architecture-matrix.md"
	settings := Settings{Rate: 100, Phase: 6 * time.Second}
	rewrite := func(measured ...section) string {
		report, file := &Report{settings: settings, designs: designs(), sections: measured}, filepath.Join(t.TempDir(), filepath.Base(published))
		earlier, err := report.load(published)
		if err != nil {
			t.Fatal(err)
		}
		report.keep(earlier)
		if err := report.Write(file); err != nil {
			t.Fatal(err)
		}
		if again, err := report.load(file); err != nil || len(again) != len(Rows()) {
			t.Errorf("%d rows were saved: %v", len(again), err)
		}
		page, _ := os.ReadFile(file)
		return string(page)
	}
	if page, err := os.ReadFile(published); rewrite() != string(page) {
		t.Errorf("the published page does not follow from its figures and this package's texts: %v", err)
	}

	disk := section{experiment: experiments()[slices.Index(Rows(), "disk")], origin: "a new run"}
	for _, lost := range []float64{5, 9, 3, 4, 4, 1} {
		disk.results = append(disk.results, result{figures: []figure{headline("orders lost", counted, lost)}})
	}
	page := rewrite(disk)
	for _, want := range []string{"| orders lost with a disk | 1 | 3 to 9 |", "Rows `disk`:\n\na new run", "## A disk is lost", "## Cost"} {
		if strings.Count(page, want) != 1 {
			t.Errorf("the page does not have %q once", want)
		}
	}
	if strings.Contains(page, "| orders lost | 0 (equal) | 0 (equal) | 0 (equal) | 0 (equal) | 0 (equal) |") {
		t.Error("the page has a row in which all designs are equal")
	}
	if text := (&Report{designs: designs(), sections: []section{disk}}).conclusion(); text != "" {
		t.Errorf("a single row led to the conclusion %q", text)
	}
	settings.Update, settings.Designs, settings.Rate = published, Designs(), 50
	if _, err := Run(t.Context(), settings); err == nil || !strings.Contains(err.Error(), "--rate 100") {
		t.Errorf("an update at another rate: %v", err)
	}
}
