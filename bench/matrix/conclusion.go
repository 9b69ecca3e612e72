package matrix

import (
	"cmp"
	"regexp"
	"slices"
)

// conclusionText refers to a cell as {row/design/figure}. The design "baselines" stands for the
// range of all baselines.
const conclusionText = `- **A service fails:** without payment, the event-driven shop accepts {payment/events/orders accepted} of orders, a monolith {payment/monolith/orders accepted}, and HTTP services with a job queue {payment/http-queue/orders accepted}.
- **Storage fails:** when a disk is lost, the shop loses {disk/events/orders lost} orders, and the unreplicated baselines lose {disk/baselines/orders lost}. Without a quorum, the shop accepts {quorum/events/orders accepted}, and ships {quorum/events/orders shipped after an error} orders after an error.
- **The shop grows:** a new consumer changes {integration/events/lines changed in existing code} lines of its existing code, against {integration/baselines/lines changed in existing code}.
- **It costs** {cost/events/processes} processes against {cost/baselines/processes}, {cost/events/CPU-seconds per 1,000 orders} CPU-seconds per 1,000 orders against {cost/baselines/CPU-seconds per 1,000 orders}, {cost/events/MB written to disk per 1,000 orders} MB of writes against {cost/baselines/MB written to disk per 1,000 orders}, and {cost/events/p50 from submission to the last step, ms} ms per order against {cost/baselines/p50 from submission to the last step, ms}.
- **Choose it** if orders must survive a disk and consumers keep being added. Otherwise a job queue and an audit table give most of the benefit for less.

`

var cellReference = regexp.MustCompile(`\{(.+?)/(.+?)/(.+?)\}`)

// conclusion returns the lines that open the page, or "" if the report lacks one of their figures.
func (r *Report) conclusion() string {
	complete := len(r.designs) == len(designs())
	text := cellReference.ReplaceAllStringFunc(conclusionText, func(reference string) string {
		parts := cellReference.FindStringSubmatch(reference)
		cells := r.cells(parts[1], parts[2], parts[3])
		if len(cells) == 0 {
			complete = false
			return ""
		}
		slices.SortFunc(cells, func(a, b figure) int { return cmp.Compare(a.value, b.value) })
		low, high := cells[0].String(), cells[len(cells)-1].String()
		if low == high {
			return low
		}
		return low + " to " + high
	})
	if !complete {
		return ""
	}
	return text
}

func (r *Report) cells(row, design, name string) (cells []figure) {
	at := slices.IndexFunc(r.sections, func(s section) bool { return s.id == row })
	if at < 0 {
		return nil
	}
	for i, d := range r.designs {
		for _, f := range r.sections[at].results[i].figures {
			if f.name == name && (d.id == design || design == "baselines" && !d.onLog) {
				cells = append(cells, f)
			}
		}
	}
	return cells
}
