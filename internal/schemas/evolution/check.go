package evolution

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// maxSteps bounds the time of a check. A step is about one comparison of two types, fields or values.
	maxSteps = 5_000_000
	// maxLevels bounds a check's recursion, which references can lead much deeper than a schema's text is nested.
	maxLevels  = 10_000
	maxReasons = 20
	// maxPartRunes bounds the place and the cause in a reason, since both quote the schemas.
	maxPartRunes = 400
)

// A check collects the reasons why a reader may fail on a writer's data.
type check struct {
	path    []string // the parts of the present field's name, each with its separator
	reasons []string
	steps   int
	gaveUp  string // the reason, once the check has exceeded a limit; nothing that it finds afterwards counts
}

// spend counts steps, and reports whether the check may go on.
func (c *check) spend(steps int) bool {
	if c.steps += steps; c.gaveUp == "" && (c.steps > maxSteps || len(c.path) > maxLevels) {
		c.gaveUp = c.place() + ": the schemas are too complex to compare; simplify them, or set the level NONE for this change"
	}
	return c.gaveUp == "" && len(c.reasons) < maxReasons
}

// enter descends into a field, until leave is called.
func (c *check) enter(part string) { c.path = append(c.path, part) }

func (c *check) leave() { c.path = c.path[:len(c.path)-1] }

func (c *check) place() string {
	name := ""
	for i := len(c.path) - 1; i >= 0 && len(name) < utf8.UTFMax*maxPartRunes; i-- {
		name = c.path[i][:min(len(c.path[i]), utf8.UTFMax*maxPartRunes)] + name
	}
	runes := []rune(strings.TrimPrefix(name, "."))
	switch {
	case len(runes) > maxPartRunes:
		return "..." + string(runes[len(runes)-maxPartRunes:])
	case len(runes) == 0:
		return "the top level"
	}
	return string(runes)
}

// reject notes a reason at the present field.
func (c *check) reject(format string, arguments ...any) {
	if !c.spend(100 + len(c.path)/8) {
		return
	}
	reason := fmt.Sprintf("%s: %.*s", c.place(), maxPartRunes, fmt.Sprintf(format, arguments...))
	if !slices.Contains(c.reasons, reason) {
		c.reasons = append(c.reasons, reason)
	}
}

func (c *check) result() []string {
	if c.gaveUp != "" {
		c.reasons = append(c.reasons, c.gaveUp)
	}
	for i, reason := range c.reasons {
		if strings.ContainsFunc(reason, func(r rune) bool { return !strconv.IsPrint(r) }) {
			c.reasons[i] = strings.Trim(strconv.Quote(reason), `"`) // Names may contain line breaks and escapes for terminals.
		}
	}
	return c.reasons
}
