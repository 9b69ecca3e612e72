package matrix

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/bench"
)

const introduction = `# Architecture matrix

One shop is built as a monolith, as synchronous HTTP services and as event-driven services on Stela.

%sThis page shows how each design copes with changes and failures, and what it costs. [Method](#method)
names the command that generated each row, and the commit that its figures describe.

`

const marks = `A baseline is marked "equal" or "better" where it matches or beats the event-driven services. Counts
are equal if they are the same, percentages within one point, and other figures within a tenth. The
baselines have no broker, so in the rows on the leader and the quorum they get a different fault, which
those sections describe. The tables leave out the figures in which all designs are equal. The file figures.json
beside the charts has them all.

`

const runText = `    %s

The run took %v at commit %s, with %s on %s.
The machine has %d cores (%s) and %.0f GB of memory. Disk: %s.`

const method = `- **Logic.** All designs price, reserve and dispatch with the same functions. They use the same payment
  provider, embedded database and HTTP server. The baselines are in ` + "`bench/matrix/internal/baseline`" + `. They have
  no cancellations, timers or order lists, which the event-driven services pay for.
- **Durability.** Every design syncs an order to disk before it responds. The baselines keep one copy.
  The event-driven design also replicates: it keeps three copies and waits for two. Here all three
  share one disk, so a deleted directory stands for a lost disk.
- **Load.** Customers send %d orders per second at fixed times, and one stock read per %d orders. They
  wait %v and do not retry. Of %d orders, one is declined and one is refunded for lack of stock.
  Orders have no address, so no design pays for encryption.
- **Faults.** Each lasts %v and is shaded in the charts. Percentages cover the requests that were sent
  during the fault, except for the last ones, which can succeed by waiting for the repair. The charts
  show all requests, at the time when they were sent. Of the baselines, only those with a queue resume
  unfinished orders and voids after a restart.
- **Outcomes.** An order is *accepted* if its response is a success. It is *lost* if it was accepted
  and does not end as it should within %v of the recovery. It is *wrongly charged* if the provider
  keeps money for an order that was not shipped, or not the total of one that was. An order that was
  *shipped after an error* is paid correctly, but its customer got no confirmation. Times to the
  last step cover only accepted orders, so they favor a design that rejects orders during a fault.
  Orders that were not accepted, or that the system does not know, are judged once it has recovered
  and none has changed for %v.
- **Limits.** Each cell comes from one run on new, small databases, which restart quickly. A
  difference of a few requests may be chance. No server has a fixed pool of threads that waiting
  requests could exhaust. All processes share one machine, so calls have no network delay.
`

// Empty reports whether no experiment was completed.
func (r *Report) Empty() bool { return len(r.sections) == 0 }

// Write writes the report to a Markdown file, and its charts and figures to a directory beside it.
func (r *Report) Write(file string) error {
	charts := chartsOf(file)
	if err := os.MkdirAll(charts, 0o755); err != nil {
		return err
	}
	page := bytes.NewBufferString(fmt.Sprintf(introduction, r.conclusion()))
	var summaries, overview [][]string
	head := []string{""}
	for _, d := range r.designs {
		head, summaries = append(head, d.id), append(summaries, []string{d.id, d.summary})
	}
	bench.WriteTable(page, []string{"design", "how it works"}, summaries)
	page.WriteString("## Overview\n\n")
	if r.hasOurs() {
		page.WriteString(marks)
	}
	for _, s := range r.sections {
		title := make([]string, len(head))
		title[0] = "**" + s.title + "**"
		if rows := r.rows(s, true); len(rows) > 0 {
			overview = append(append(overview, title), rows...)
		}
	}
	bench.WriteTable(page, head, overview)
	for _, s := range r.sections {
		fmt.Fprintf(page, "## %s\n\n%s\n\n", s.title, s.method)
		if s.results[0].timeline != nil {
			if err := r.writeChart(charts, s); err != nil {
				return fmt.Errorf("write the chart of %s: %w", s.id, err)
			}
		}
		if s.hasChart() {
			fmt.Fprintf(page, "![Timeline: %s](%s/%s.svg)\n\n", s.title, url.PathEscape(filepath.Base(charts)), s.id)
		}
		if rows := r.rows(s, false); len(rows) > 0 {
			bench.WriteTable(page, head, rows)
		}
	}
	page.WriteString("## Method\n\n")
	r.writeOrigins(page)
	fmt.Fprintf(page, method, r.settings.Rate, ordersPerRead, customerTimeout, mix, r.settings.Phase, patience, quietTime)
	return errors.Join(os.WriteFile(file, page.Bytes(), 0o644), r.save(file))
}

func describeRun(e bench.Environment, took time.Duration) string {
	return fmt.Sprintf(runText, e.Command, took.Round(time.Second), e.Commit, e.Go, e.Kernel, e.Cores, e.CPU, float64(e.Memory)/1e9, e.Disk)
}

// writeOrigins describes each run once, with the rows that come from it.
func (r *Report) writeOrigins(page *bytes.Buffer) {
	rows := map[string][]string{}
	for _, s := range r.sections {
		rows[s.origin] = append(rows[s.origin], s.id)
	}
	for _, s := range r.sections {
		if ids := rows[s.origin]; ids[0] == s.id {
			fmt.Fprintf(page, "Rows `%s`:\n\n%s\n\n", strings.Join(ids, "`, `"), s.origin)
		}
	}
}

func (r *Report) hasOurs() bool { return r.designs[len(r.designs)-1].onLog }

// rows returns either the headline figures of a section or the others, if the designs differ in them.
func (r *Report) rows(s section, headlines bool) (rows [][]string) {
	last := len(s.results) - 1
	for i, ours := range s.results[last].figures {
		differs := func(other result) bool { return other.figures[i].lead(ours) != 0 }
		if ours.headline != headlines || r.hasOurs() && last > 0 && !slices.ContainsFunc(s.results[:last], differs) {
			continue
		}
		row := []string{ours.name}
		for _, other := range s.results[:last] {
			if r.hasOurs() {
				row = append(row, other.figures[i].against(ours))
			} else {
				row = append(row, other.figures[i].String())
			}
		}
		rows = append(rows, append(row, ours.String()))
	}
	return rows
}

func (r *Report) writeChart(dir string, s section) error {
	svg, err := drawTimelines(r.designs, s.results)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, s.id+".svg"), svg, 0o644)
}
