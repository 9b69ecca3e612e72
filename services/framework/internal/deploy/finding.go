package deploy

import (
	"fmt"
	"slices"
)

// A Verdict says what a change means for a deployment. A higher one is more severe.
type Verdict int

const (
	// Safe means that the release starts on the existing state.
	Safe Verdict = iota
	// Refold means that each instance folds its state again at its start.
	Refold
	// Rejected means that the release would repeat an effect or misread stored events.
	Rejected
)

func (v Verdict) String() string { return [...]string{"safe", "refold", "rejected"}[v] }

// A Finding is the result of one change.
type Finding struct {
	Verdict Verdict
	Text    string
	// Remedy has the code that declares the intent of a rejected change.
	Remedy string
	// If is nil unless the finding holds only if a stored event matches.
	If *Probe
}

func (f Finding) String() string {
	if f.Remedy == "" {
		return f.Text
	}
	return f.Text + ": " + f.Remedy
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

// A Probe looks for a stored event of one type.
type Probe struct {
	Input
	// Newest says that only the newest event counts, because a reaction does not read past ones again.
	Newest bool
	// Unreadable selects the events that the new release cannot decode.
	Unreadable bool
	// If gone is set, the probe selects the events that have one of those members, and lack one of added.
	gone, added Members
}

// Matches reports whether an event of the probe's type confirms the finding.
func (p *Probe) Matches(data []byte, isReadable bool) bool {
	if len(p.gone) > 0 {
		return p.gone.anyIn(data) && slices.ContainsFunc(p.added, func(member string) bool { return !Members{member}.anyIn(data) })
	}
	return !p.Unreadable || !isReadable
}

// add leaves out a finding that another past release has already led to.
func (c *comparison) add(f Finding) {
	if !slices.ContainsFunc(c.findings, func(other Finding) bool { return other.Text == f.Text }) {
		c.findings = append(c.findings, f)
	}
}

func (c *comparison) note(format string, args ...any) {
	c.add(Finding{Text: fmt.Sprintf(format, args...)})
}

func (c *comparison) reject(text, remedy string) { c.rejectIf(nil, text, remedy) }

func (c *comparison) rejectIf(probe *Probe, text, remedy string) {
	c.add(Finding{Verdict: Rejected, Text: text, Remedy: remedy, If: probe})
}
