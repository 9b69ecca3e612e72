package demo

import (
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"
)

// Columns is the maximum width of the output.
const Columns = 80

// A stage prints the steps of the demo: title, progress and duration.
type stage struct {
	out     io.Writer
	parts   int
	started time.Time
	start   time.Time
}

func newStage(out io.Writer) *stage { return &stage{out: out, start: time.Now()} }

// startPart prints the title of the next step.
func (o *stage) startPart(title string) {
	o.parts++
	o.started = time.Now()
	fmt.Fprintf(o.out, "\n%d  %s\n", o.parts, title)
}

// printLine prints an indented line and wraps long text.
func (o *stage) printLine(format string, args ...any) {
	for _, line := range wrap(fmt.Sprintf(format, args...), Columns-3) {
		fmt.Fprintln(o.out, "   "+line)
	}
}

// printCode prints a line of code.
func (o *stage) printCode(text string) { fmt.Fprintln(o.out, "     "+text) }

// endPart prints the duration of the step.
func (o *stage) endPart() { o.printLine("done in %.1f s", time.Since(o.started).Seconds()) }

func (o *stage) failed() {
	fmt.Fprintf(o.out, "\n   This step failed, %.0f s after the start.\n", time.Since(o.start).Seconds())
}

// wrap breaks text at spaces into lines of at most columns. Longer words are not broken.
func wrap(text string, columns int) []string {
	var lines []string
	line := ""
	for word := range strings.FieldsSeq(text) {
		switch {
		case line == "":
			line = word
		case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) <= columns:
			line += " " + word
		default:
			lines = append(lines, line)
			line = word
		}
	}
	return append(lines, line)
}
