package servicecmd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"

	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/web"
)

// oncallCommands returns the subcommands for calls and timers.
func (c *commandLine) oncallCommands() (all []subcommand) {
	examples := map[string]string{
		"calls": "--state failing", "calls retry": `--name charge --state failing --reason "the provider is back" --yes`,
		"calls give-up": `--stream 42 --key KEY --reason "the account is closed"`,
		"timers":        "--stream 42", "timers cancel": "--name reminder --state failing",
		"timers move": `--stream 42 --key KEY --to +48h --reason "the customer has asked for time"`,
	}
	for _, kind := range []oncall.Kind{oncall.Calls, oncall.Timers} {
		var filter oncall.Filter
		all = append(all, subcommand{string(kind), kind.Summary(), examples[string(kind)], func(flags *flag.FlagSet) {
			filter.AddFlags(flags, kind)
			flags.BoolVar(&c.json, "json", false, "print one JSON object per line")
		}, func(ctx context.Context) error { return c.listPending(ctx, kind, filter) }})
		for _, verb := range kind.Verbs() {
			var request oncall.Request
			var finish func() error
			name := string(kind) + " " + string(verb)
			all = append(all, subcommand{name, verb.Summary(), examples[name], func(flags *flag.FlagSet) {
				finish = request.AddFlags(flags, verb)
			}, func(ctx context.Context) error {
				if err := finish(); err != nil {
					return usageError{err}
				}
				return c.changePending(ctx, verb, request)
			}})
		}
	}
	return all
}

func (c *commandLine) listPending(ctx context.Context, kind oncall.Kind, filter oncall.Filter) error {
	if err := filter.Check(kind); err != nil {
		return usageError{err}
	}
	return c.callPending(ctx, kind, &filter, func(service oncall.Client, table *itemTable) error {
		next, err := service.List(ctx, kind, filter, table.print)
		if err == nil && !c.json {
			table.println(fmt.Sprint(table.count, " listed"))
		}
		if next != "" {
			fmt.Fprintf(c.Err, "there are more: add --limit 0 for all, or continue with --after %s\n", next)
		}
		return err
	})
}

func (c *commandLine) changePending(ctx context.Context, verb oncall.Verb, request oncall.Request) error {
	// Neither a limit nor a state alone says which of several components is meant.
	needsComponent := c.callsSeveral() && len(c.program.Components) > 1 && !request.IsSingle()
	if needsComponent && !request.Preview {
		return usagef("name one of %s with --component", strings.Join(c.componentNames(), ", "))
	}
	signal.Ignore(syscall.SIGPIPE) // A reader such as head would end the action halfway, without a word.
	return c.callPending(ctx, verb.Kind(), &request.Filter, func(service oncall.Client, table *itemTable) error {
		result, err := service.Act(ctx, verb, request, table.print)
		if err != nil {
			return result.Interruption(&request, err)
		}
		line, err := result.Summary(verb, &request, table.count)
		if needsComponent {
			line = strings.Replace(line, "add --yes", "add --component "+table.service+" --yes", 1)
		}
		if err == nil {
			table.println(line)
		}
		return err
	})
}

// callPending runs an operation on the chosen components. A name or a key that some of them lack is an error only if all do.
func (c *commandLine) callPending(ctx context.Context, kind oncall.Kind, filter *oncall.Filter, run func(oncall.Client, *itemTable) error) error {
	if c.callsSeveral() && len(c.program.Components) > 1 && filter.After != "" {
		return usagef("--after continues one list, so name its component with --component")
	}
	var lacking error
	isFound := false
	err := c.callEach(ctx, func(_ context.Context, service instance, status serviceStatus) error {
		err := run(oncall.Client{
			Do: func(ctx context.Context, call web.Call) error {
				path, encoded, _ := strings.Cut(call.Path, "?")
				query, _ := url.ParseQuery(encoded) // The client has encoded it.
				call.Path = path
				return service.do(ctx, call, query)
			},
			Waiting: func(progress string) { fmt.Fprintln(c.Err, progress) },
		}, &itemTable{commandLine: c, kind: kind, service: status.Service})
		if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status == http.StatusNotFound {
			err = errors.New(problem.Detail)
		} else if !errors.Is(err, oncall.ErrNoMatch) {
			isFound = true
			return err
		}
		if !errors.Is(lacking, oncall.ErrNoMatch) {
			lacking = errors.Join(lacking, err)
		}
		return nil
	})
	if err == nil && !isFound {
		return lacking
	}
	return err
}

// An itemTable prints the calls or timers of one component. It keeps no more than a page.
type itemTable struct {
	*commandLine
	kind    oncall.Kind
	service string
	count   int
}

func (t *itemTable) print(items []oncall.Item) error {
	if t.json {
		for i := range items {
			if err := json.NewEncoder(t.Out).Encode(struct {
				Service string `json:"service"`
				*oncall.Item
			}{t.service, &items[i]}); err != nil {
				return err
			}
		}
		return nil
	}
	w := tabwriter.NewWriter(t.Out, 0, 0, 2, ' ', 0)
	if t.count == 0 && len(items) > 0 {
		t.printName("\n")
		fmt.Fprintln(w, strings.Join(t.kind.Header(), "\t"))
	}
	for i := range items {
		fmt.Fprintln(w, strings.Join(items[i].Row(), "\t"))
	}
	t.count += len(items)
	return w.Flush()
}

func (t *itemTable) println(line string) {
	if t.count == 0 {
		t.printName(" ")
	}
	fmt.Fprintln(t.Out, line)
}

func (t *itemTable) printName(end string) {
	if t.callsSeveral() {
		fmt.Fprint(t.Out, t.service, ":", end)
	}
}
