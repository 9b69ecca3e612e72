package oncall

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/web"
)

// Header returns the titles of the columns of Item.Row.
func (k Kind) Header() []string {
	if k == Calls {
		return []string{"NAME", "STREAM", "KEY", "STATE", "STARTED", "ATTEMPTS", "NEXT", "DETAIL"}
	}
	return []string{"NAME", "STREAM", "KEY", "STATE", "DUE", "DETAIL"}
}

// Row returns an item as the commands print it.
func (it *Item) Row() []string {
	row := []string{it.Name, printable(it.Stream), printable(it.Key), it.State}
	if attempts, next := strconv.Itoa(it.Attempts), timeText(it.NextAttempt); !it.Due.IsZero() {
		row = append(row, timeText(it.Due))
	} else {
		if !it.AttemptsAsOf.IsZero() && it.State == string(outbox.Failing) {
			attempts += "+"
		}
		if !it.AttemptsAsOf.IsZero() && !it.NextAttempt.IsZero() {
			next = "by " + next
		}
		row = append(row, timeText(it.Started), attempts, next)
	}
	var details []string
	if !it.MovedTo.IsZero() {
		details = append(details, "fires at "+timeText(it.MovedTo))
	}
	if !it.MovedTo.IsZero() || !it.InputTime.IsZero() {
		details = append(details, "its InputTime stays "+timeText(cmp.Or(it.InputTime, it.Due)))
	}
	for _, d := range [][2]string{{"skipped: ", it.Skipped}, {"waits for ", it.WaitsFor}, {"handler: ", it.HandlerError}, {"", it.Error}} {
		if d[1] != "" {
			details = append(details, d[0]+printable(d[1]))
		}
	}
	return append(row, cmp.Or(strings.Join(details, "; "), "-"))
}

// printable keeps the control characters of a text that others have chosen off the terminal.
func printable(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(text)
	}
	return text
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}

// ErrNoMatch says that the one item which an action names is not pending.
var ErrNoMatch = errors.New("nothing with this key is pending; it may have ended")

// Summary returns the last lines of a command that has acted on some items, or an error if it has failed to.
func (r *Result) Summary(verb Verb, request *Request, items int) (string, error) {
	done := map[Verb]string{Retry: "retried", GiveUp: "given up", Cancel: "cancelled", Move: "moved to " + timeText(request.To)}[verb]
	again, note := "repeat the command", ""
	if verb == Move && request.To.IsZero() {
		done, again = "postponed by "+request.By, "move only those again"
	}
	if verb == Move && r.Changed > 0 {
		note = "\na recurring timer keeps its schedule, so a postponed one will catch up on the periods that it misses"
	}
	line := fmt.Sprintf("%d %s, %d skipped", r.Changed, done, items-r.Changed)
	switch {
	case r.Hidden:
		return "sent; the result needs Read on the service's topic", nil
	case items == 0 && request.IsSingle():
		return "", ErrNoMatch
	case request.Preview:
		line = fmt.Sprintf("%d would be %s, %d skipped", r.Changed, done, items-r.Changed)
		return line + "; nothing has changed, so add --yes to act" + note, nil
	case r.Failed > 0:
		return "", fmt.Errorf("%s; %d of those have failed, so %s once their cause is gone", line, r.Failed, again)
	case r.Changed == 0 && request.IsSingle():
		return "", errors.New(line)
	case r.Next != "":
		line += "; more match, from --after " + r.Next
	}
	return line + note, nil
}

// Interruption adds to the error of an action how far the action has come, and how to continue it.
func (r *Result) Interruption(request *Request, err error) error {
	if request.Preview {
		return err
	}
	if r.Changed > 0 {
		err = fmt.Errorf("after %d changes: %w", r.Changed, err)
	}
	if r.Next != "" {
		// The position has the action's beginning, so the continuation leaves out the timers that have moved since.
		return fmt.Errorf("%w; continue with --after %s", err, r.Next)
	}
	_, isAnswered := errors.AsType[*web.Problem](err)
	if request.By != "" && request.To.IsZero() && !isAnswered {
		return fmt.Errorf("%w; some timers may have moved, so list them before you repeat the command", err)
	}
	return err
}
