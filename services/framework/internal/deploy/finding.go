package deploy

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
)

// A Verdict says what a change means for a deployment. A higher one is more severe.
type Verdict int

const (
	// Safe means that the release starts on the existing state.
	Safe Verdict = iota
	// New means that no earlier release has had the component.
	New
	// Refold means that each instance folds its state again at its start.
	Refold
	// Rejected means that the release would repeat an effect or misread stored events.
	Rejected
)

func (v Verdict) String() string { return [...]string{"safe", "new", "refold", "rejected"}[v] }

// A Finding is the result of one change.
type Finding struct {
	Verdict Verdict
	Text    string
	// Remedy has the code that declares the intent of a rejected change.
	Remedy string
	// If is nil unless the finding holds only if the stored events confirm it.
	If *Probe
	// RollbackLimit is what the finding means for the way back to the previous release, or "".
	RollbackLimit string
	// IsRestart says that the change passes only because the instance has been running the release already.
	IsRestart bool
}

// Summary returns the text with its evidence.
func (f Finding) Summary() string {
	switch p := f.If; {
	case p == nil || p.Count == 0:
		return f.Text
	case p.IsPartial:
		return fmt.Sprintf("%s (at least %d, as in stream %q)", f.Text, p.Count, p.Example)
	default:
		return fmt.Sprintf("%s (%d, as in stream %q)", f.Text, p.Count, p.Example)
	}
}

func (f Finding) String() string {
	if f.Remedy == "" {
		return f.Summary()
	}
	return f.Summary() + ": " + f.Remedy
}

// Findings are those of one component.
type Findings []Finding

// Verdict returns the most severe verdict.
func (list Findings) Verdict() (worst Verdict) {
	for _, f := range list {
		worst = max(worst, f.Verdict)
	}
	return worst
}

// Confirmed returns the findings that need no evidence or have some, each once.
func (list Findings) Confirmed() (confirmed Findings) {
	for _, f := range list {
		if (f.If == nil || f.If.Count > 0) && !slices.ContainsFunc(confirmed, func(other Finding) bool { return other.Text == f.Text }) {
			confirmed = append(confirmed, f.weighParked())
		}
	}
	return confirmed
}

// A Fact is what the records of an entity's own topic can show, beyond their types and members.
type Fact int

const (
	// Parked counts the streams of the probe's topic that have an event which the release cannot fold. It has no Effect.
	Parked Fact = iota + 1
	// Pending counts the calls or timers that handlers have started, and that have neither ended nor been cancelled.
	Pending
	// Unfit counts those of Pending whose request or payload does not fit the release's type.
	Unfit
	// Unfilled counts the streams that have yet to take the backfill whose name is in Effect.
	Unfilled
)

// A Probe counts stored events of one type, or a Fact. For a reaction, the events are those that it has yet to read.
type Probe struct {
	Input
	// Newest adds the event that a reaction has read last, which stands for the future ones.
	Newest bool
	// Skipped selects the events that a reaction will never read instead.
	Skipped bool
	// All selects all stored events instead.
	All bool
	// Unreadable selects the events that the new release cannot decode.
	Unreadable bool
	// An event matches only if it has one of the members in has, and lacks one of those in lacks. Either may be empty.
	has, lacks Members
	// With a layout, an event matches only if it lacks that required member.
	layout   *jsonmembers.Layout
	required string

	Effect string
	Fact   Fact
	// These three are for Parked. changed has the event types that the previous release has declared otherwise, or not at all.
	// known is the part of Count that the running instances have parked already.
	changed         []string
	accepted, known int64

	// These are the results. Example is a stream, and IsPartial says that some records were not read.
	Count     int64
	Example   string
	IsPartial bool
}

// Add counts matches in a stream.
func (p *Probe) Add(count int64, stream string) {
	if p.Count == 0 {
		p.Example = stream
	}
	p.Count += count
}

// Matches reports whether an event of the probe's type confirms the finding. value returns its decoded JSON.
func (p *Probe) Matches(value func() any, isReadable bool) bool {
	found := func(member string) bool { found, _ := lookUp(value(), pathOf(member)); return found }
	missing := func(member string) bool { _, missing := lookUp(value(), pathOf(member)); return missing }
	return p.Fact == 0 && (!p.Unreadable || !isReadable) && (len(p.has) == 0 || slices.ContainsFunc(p.has, found)) && (len(p.lacks) == 0 || slices.ContainsFunc(p.lacks, missing))
}

// add leaves out a finding that another past release has already led to.
func (c *comparison) add(f Finding) {
	if !slices.ContainsFunc(c.findings, func(other Finding) bool { return reflect.DeepEqual(other, f) }) {
		c.findings = append(c.findings, f)
	}
}

func (c *comparison) note(format string, args ...any) { c.noteIf(nil, format, args...) }

func (c *comparison) noteIf(probe *Probe, format string, args ...any) {
	c.add(Finding{Text: fmt.Sprintf(format, args...), If: probe})
}

func (c *comparison) reject(text, remedy string) { c.rejectIf(nil, text, remedy) }

func (c *comparison) rejectIf(probe *Probe, text, remedy string) {
	c.add(Finding{Verdict: Rejected, Text: text, Remedy: remedy, If: probe})
}
