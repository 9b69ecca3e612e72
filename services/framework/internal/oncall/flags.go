package oncall

import (
	"errors"
	"flag"
	"fmt"
	"os/user"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/parse"
)

// AddFlags declares the flags of a list.
func (f *Filter) AddFlags(flags *flag.FlagSet, kind Kind) {
	f.addFlags(flags, kind, MaxPage)
}

func (f *Filter) addFlags(flags *flag.FlagSet, kind Kind, limit int) {
	flags.StringVar(&f.Name, "name", "", fmt.Sprintf("only the %s with this `name`", kind))
	flags.StringVar(&f.Stream, "stream", "", "only those of the stream with this `id`")
	flags.StringVar(&f.Key, "key", "", "only the one with this `key`")
	flags.StringVar(&f.State, "state", "", "only those in this `state`: "+strings.Join(kind.States(), ", "))
	flags.IntVar(&f.Limit, "limit", limit, "stop after this `number` of them; 0 means all")
	flags.StringVar(&f.After, "after", "", "continue at the `position` where --limit or an interruption has stopped")
}

// AddFlags declares the flags of an action. The returned function completes and checks the request after they are parsed.
func (r *Request) AddFlags(flags *flag.FlagSet, verb Verb) (finish func() error) {
	r.addFlags(flags, verb.Kind(), 0)
	flags.BoolVar(&r.All, "all", false, fmt.Sprintf("select all pending %s", verb.Kind()))
	flags.StringVar(&r.Reason, "reason", "", "`text` that each stream records, with your name")
	isConfirmed, to := flags.Bool("yes", false, "act on all that the filter selects; without it and --key, only show them"), ""
	if verb == Move {
		flags.StringVar(&to, "to", "",
			"the new due `time`: now, RFC 3339, or a delay such as +2h from the later of the due time and now")
	}
	return func() (err error) {
		if account, err := user.Current(); err == nil {
			r.Operator = account.Username
		}
		if verb == Move {
			if r.To, r.By, err = parseTarget(to, time.Now()); err != nil {
				return err
			}
		}
		switch r.Preview = !*isConfirmed && !r.IsSingle(); {
		case r.selects() == r.All:
			return fmt.Errorf("select the %s with --name, --stream, --key or --state, or else give --all", verb.Kind())
		case r.Reason == "" && !r.Preview:
			return errors.New("say why with --reason, which each stream records")
		}
		return r.Check(verb)
	}
}

// parseTarget returns either the To or the By of a move.
func parseTarget(text string, now time.Time) (to time.Time, by string, _ error) {
	if text == "now" {
		return now.UTC(), "", nil
	}
	if _, err := parse.Duration(text); err == nil && strings.HasPrefix(text, "+") {
		return to, text[1:], nil
	}
	to, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return to, "", errors.New("--to needs now, a delay such as +2h or +2d, or a time such as 2030-01-31T09:00:00Z")
	}
	return to, "", nil
}

// Summary describes a list in the help.
func (k Kind) Summary() string {
	if k == Calls {
		return "List the pending calls, with their attempts and their last errors"
	}
	return "List the pending timers, earliest first"
}

// Summary describes an action in the help.
func (v Verb) Summary() string {
	return map[Verb]string{
		Retry:  "Make the next attempt of calls now",
		GiveUp: "Stop sending calls, and pass them to their handler as failures",
		Cancel: "Keep timers from firing",
		Move:   "Let timers fire at another time, with the same InputTime",
	}[v]
}
