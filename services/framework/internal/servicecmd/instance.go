package servicecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/stela-db/stela/services/web"
)

const statusTimeout = 15 * time.Second

// An operation is a subcommand that calls a running instance, whose status it is given.
type operation func(ctx context.Context, service instance, status serviceStatus) error

// calling returns a function that runs an operation on the chosen components. If there are several,
// the output of each follows its name.
func (c *commandLine) calling(run operation) func(context.Context) error {
	return func(ctx context.Context) error {
		return c.callEach(ctx, func(ctx context.Context, service instance, status serviceStatus) error {
			if c.callsSeveral() {
				fmt.Fprintf(c.Out, "%s:\n", status.Service)
			}
			if status.Held != "" { // The operation itself reports an instance that does not respond.
				if report, _ := service.parked(ctx, 0); report.Held != "" {
					fmt.Fprintf(c.Out, "this instance holds only some partitions (%s); ask the others with --service\n", report.Held)
				}
			}
			return run(ctx, service, status)
		})
	}
}

func (c *commandLine) callsSeveral() bool { return c.program.Shared && c.component == "" }

func (c *commandLine) componentNames() (names []string) {
	for _, component := range c.program.Components {
		names = append(names, component.Name)
	}
	return names
}

// callEach connects to the instance at --service and runs an operation on the chosen components.
// An operation that fails for one component still runs for the others.
func (c *commandLine) callEach(ctx context.Context, run operation) (failed error) {
	security, err := c.security()
	if err != nil {
		return err
	}
	connection := web.NewClient(c.address, nil, security)
	defer connection.Close()
	names, err := c.chooseComponents(ctx, instance{web: connection})
	if err != nil {
		return err
	}
	for _, name := range names {
		service := instance{web: connection, component: name}
		status, err := c.identify(ctx, service, name)
		if err != nil {
			return errors.Join(failed, err)
		}
		if err = run(ctx, service, status); err != nil && c.program.Shared {
			err = fmt.Errorf("%s: %w", name, err)
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// chooseComponents asks the instance for its components, which may differ from this program's own
// because of another version or environment.
func (c *commandLine) chooseComponents(ctx context.Context, whole instance) (names []string, err error) {
	if !c.program.Shared {
		return []string{c.program.Name}, nil
	}
	program, err := c.identify(ctx, whole, c.program.Name)
	for _, component := range program.Components {
		names = append(names, component.Service)
	}
	if names == nil { // The instance runs Main.
		names = []string{program.Service}
	}
	switch {
	case err != nil || c.component == "":
		return names, err
	case !slices.Contains(names, c.component):
		return nil, usagef("there is no component %q: choose one of %s", c.component, strings.Join(names, ", "))
	}
	return []string{c.component}, nil
}

// identify returns the status of a service and checks its name, so that a wrong port does not
// change another service.
func (c *commandLine) identify(ctx context.Context, service instance, name string) (status serviceStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	err = service.get(ctx, "/ops/status", &status)
	problem, responded := errors.AsType[*web.Problem](err)
	switch {
	case responded && problem.Status == http.StatusUnauthorized:
		err = fmt.Errorf("%w; log in with --user, --token-file or --certs", err)
	case responded && problem.Status == http.StatusForbidden, errors.Is(err, context.Canceled):
	case err != nil:
		err = fmt.Errorf("%w; start the service, or name its address with --service", err)
	case status.Service != name:
		err = fmt.Errorf("%s is the service %q, not %q; name the right address with --service", c.address, status.Service, name)
	}
	return status, err
}

func (c *commandLine) status(ctx context.Context) error {
	w := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	header := "SERVICE\tSTATE\tLAG\tSECONDS\tREJECTED\tPARKED\tCALLS\tPARTITIONS\tDETAIL\n"
	err := c.callEach(ctx, func(_ context.Context, _ instance, s serviceStatus) error {
		lag := fmt.Sprint(s.LagEvents)
		if s.LagEvents < 0 {
			lag = "?"
		}
		fmt.Fprint(w, header)
		header = ""
		fmt.Fprintf(w, "%s\t%s\t%s\t%.1f\t%d\t%d\t%d\t%s\t%s\n", s.Service, s.State, lag, s.LagSeconds, s.Aside, s.Parked, s.PendingCalls, cmp.Or(s.Partitions, "-"),
			strings.Trim(s.Detail+"; "+s.KeptAcrossBuilds, "; "))
		return nil
	})
	return errors.Join(err, w.Flush())
}

func (c *commandLine) listParked(ctx context.Context, service instance, _ serviceStatus) error {
	report, err := service.parked(ctx, MaxParkedShown)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	if len(report.Records) > 0 {
		fmt.Fprintln(w, "TOPIC\tPARTITION\tOFFSET\tKEY\tTYPE\tREASON")
	}
	for _, r := range report.Records {
		// Any producer can choose these texts, so quoting keeps control characters off the terminal.
		fmt.Fprintf(w, "%s\t%d\t%d\t%q\t%q\t%q\n", r.Topic, r.Partition, r.Offset, r.Key, r.Type, r.Reason)
	}
	fmt.Fprintf(w, "%d parked\n", report.Count)
	return w.Flush()
}

func (c *commandLine) replayParked(ctx context.Context, service instance, _ serviceStatus) error {
	var change parkedChange
	err := service.post(ctx, "/ops/parked/replay", nil, &change)
	if err == nil {
		fmt.Fprintf(c.Out, "%d replayed, %d left\n", change.Changed, change.Left)
	}
	return err
}

func (c *commandLine) dropParked(ctx context.Context) error {
	if c.choice.isEmpty() != c.choice.All {
		return usagef("select the events with --key, --topic or --offset, or else give --all")
	}
	if c.callsSeveral() {
		return usagef("a drop is permanent, so name one of %s with --component", strings.Join(c.componentNames(), ", "))
	}
	return c.calling(func(ctx context.Context, service instance, _ serviceStatus) error {
		var change parkedChange
		err := service.post(ctx, "/ops/parked/drop", c.choice, &change)
		if err == nil {
			fmt.Fprintf(c.Out, "%d dropped, %d left\n", change.Changed, change.Left)
		}
		return err
	})(ctx)
}

func (c *commandLine) rebuild(ctx context.Context, service instance, status serviceStatus) error {
	report, err := service.rebuild(ctx, c.install)
	switch {
	case err != nil:
		return fmt.Errorf("rebuild: %w", err)
	case report.State == "mismatch" && report.Error != "":
		return errors.New(report.Error)
	case report.State == "mismatch":
		where := ""
		if report.FirstDifference != nil {
			where = fmt.Sprintf(" at %q", report.FirstDifference.Key)
		}
		rule := "depend only on their arguments"
		if slices.ContainsFunc(c.program.Components, func(m Component) bool { return m.Name == status.Service && m.SharesRows }) {
			rule += " and not on the order between keys or topics, which differs in a rebuild"
		}
		return fmt.Errorf("the rebuilt state differs from the live one%s; make the folds %s, and raise SetStateVersion if the program calls it", where, rule)
	case report.State == "switched":
		fmt.Fprintf(c.Out, "rebuilt from %d events: equal to the live state, and now in use\n", report.Events)
	case report.State == "verified":
		fmt.Fprintf(c.Out, "rebuilt from %d events: equal to the live state\n", report.Events)
	case report.State == "failed":
		return fmt.Errorf("rebuild: %s", report.Error)
	default:
		return errors.New("the instance restarted during the rebuild; run the command again")
	}
	return nil
}
