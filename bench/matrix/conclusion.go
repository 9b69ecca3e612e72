package matrix

import (
	"cmp"
	"regexp"
	"slices"
)

// conclusionText refers to a cell as {row/design/figure}. The design "baselines" stands for the
// range of all baselines.
const conclusionText = `| | services on Stela | a monolith or HTTP services |
|---|---|---|
| orders accepted while payment is down | {payment/events/orders accepted} | {payment/baselines/orders accepted} |
| orders accepted without a quorum, or without the only database | {quorum/events/orders accepted} | {quorum/baselines/orders accepted} |
| orders lost while payment is down | {payment/events/orders lost} | {payment/baselines/orders lost} |
| orders lost with a disk | {disk/events/orders lost} | {disk/baselines/orders lost} |
| lines of existing code that a new consumer changes | {integration/events/lines changed in existing code} | {integration/baselines/lines changed in existing code} |
| processes | {cost/events/processes} | {cost/baselines/processes} |
| CPU-seconds per 1,000 orders | {cost/events/CPU-seconds per 1,000 orders} | {cost/baselines/CPU-seconds per 1,000 orders} |
| MB written to disk per 1,000 orders | {cost/events/MB written to disk per 1,000 orders} | {cost/baselines/MB written to disk per 1,000 orders} |
| time for an order, p50, ms | {cost/events/p50 from submission to the last step, ms} | {cost/baselines/p50 from submission to the last step, ms} |

Build services on the log if orders must survive a disk and consumers keep being added. Otherwise a job queue and an
audit table give most of the benefit for less.

`

var cellReference = regexp.MustCompile(`\{(.+?)/(.+?)/(.+?)\}`)

// conclusion returns the table that opens the page, or "" if the report lacks one of its figures.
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
