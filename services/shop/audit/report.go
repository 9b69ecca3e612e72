package audit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
)

// An Invariant names a group of checks.
type Invariant string

// The invariants, which docs/reference/services.md describes.
const (
	Money   Invariant = "money"
	Stock   Invariant = "stock"
	Ends    Invariant = "ends"
	Causes  Invariant = "causes"
	Streams Invariant = "streams"
	IDs     Invariant = "ids"
)

// Invariants returns all invariants.
func Invariants() []Invariant { return []Invariant{Money, Stock, Ends, Causes, Streams, IDs} }

// An Outcome says what became of an order.
type Outcome string

// The outcomes of an order.
const (
	Shipped    Outcome = "shipped"
	Rejected   Outcome = "rejected"
	Declined   Outcome = "declined"
	OutOfStock Outcome = "out-of-stock"
	Cancelled  Outcome = "cancelled"
	Erased     Outcome = "erased" // An erasure stopped the order before it ended.
	InFlight   Outcome = "in-flight"
	Stuck      Outcome = "stuck"
)

// A Report is the result of an audit.
type Report struct {
	Passed bool `json:"passed"`
	// Offsets are the offsets up to which every check was applied.
	Offsets string `json:"offsets"`
	// Events counts the services' events, and ForeignRecords the records of other programs.
	Events         int `json:"events"`
	ForeignRecords int `json:"foreignRecords"`

	Violations []Finding `json:"violations"`
	// InFlight has the step that each unfinished order waits for, unless the order is stuck.
	InFlight []Finding `json:"inFlight"`
	// Erased has the streams whose amounts, quantities and causes could not all be checked.
	Erased []Finding `json:"erased"`

	// Restores are those that the log has gone through, and AfterRestorePoint has the payments of the
	// times that they lost, by order.
	Restores          []client.Restore `json:"restores,omitempty"`
	AfterRestorePoint []Payment        `json:"afterRestorePoint,omitempty"`

	Outcomes map[Outcome]int    `json:"outcomes"`
	Orders   map[string]Outcome `json:"orders,omitempty"`
	Money    map[string]Totals  `json:"money"` // by currency
	Stock    []Article          `json:"stock"`
}

// A Finding is a statement about one stream.
type Finding struct {
	Invariant Invariant `json:"invariant,omitempty"`
	Topic     string    `json:"topic"`
	Stream    string    `json:"stream"`
	Detail    string    `json:"detail"`
}

// Totals are the sums of the ledger in one currency.
type Totals struct {
	Charges       int   `json:"charges"`
	Refunds       int   `json:"refunds"`
	ChargedMinor  int64 `json:"chargedMinor"`
	RefundedMinor int64 `json:"refundedMinor"`
	// ShippedMinor is the part of ChargedMinor that paid for dispatched orders.
	ShippedMinor int64 `json:"shippedMinor"`
}

// An Article is the stock of one article in one warehouse, in pieces.
type Article struct {
	Warehouse string `json:"warehouse"`
	SKU       string `json:"sku"`
	Received  int64  `json:"received"`
	Adjusted  int64  `json:"adjusted"`
	Available int64  `json:"available"`
	Reserved  int64  `json:"reserved"`
	Committed int64  `json:"committed"`
}

// newReport returns a report whose empty lists are not null in JSON.
func newReport() Report {
	return Report{
		Violations: []Finding{}, InFlight: []Finding{}, Erased: []Finding{}, Stock: []Article{},
		Outcomes: map[Outcome]int{}, Orders: map[string]Outcome{}, Money: map[string]Totals{},
	}
}

// finish sorts the lists, so that the report does not depend on how partitions were interleaved.
func (r *Report) finish() {
	r.Passed = len(r.Violations) == 0
	for _, findings := range [][]Finding{r.Violations, r.InFlight, r.Erased} {
		slices.SortFunc(findings, func(a, b Finding) int {
			return cmp.Or(cmp.Compare(a.Invariant, b.Invariant), cmp.Compare(a.Stream, b.Stream),
				cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Detail, b.Detail))
		})
	}
	slices.SortFunc(r.AfterRestorePoint, func(a, b Payment) int { return cmp.Compare(a.Order, b.Order) })
	slices.SortFunc(r.Stock, func(a, b Article) int {
		return cmp.Or(cmp.Compare(a.Warehouse, b.Warehouse), cmp.Compare(a.SKU, b.SKU))
	})
}

// blame reports a violation by an event. The text continues a sentence that begins with the event.
func (a *auditor) blame(invariant Invariant, f *fact, format string, args ...any) {
	detail := f.String() + " " + fmt.Sprintf(format, args...)
	a.report.Violations = append(a.report.Violations, Finding{invariant, f.topic, f.stream, detail})
}
