package servicecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/survey"
	"github.com/stela-db/stela/services/state"
)

// plan runs the check of a start, and writes nothing to the log.
func (c *commandLine) plan(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	log, err := c.dialBrokers(limited, splitList(c.http)...)
	if err != nil {
		return err
	}
	defer log.Close()
	logger, err := commandline.NewLogger(c.Err, c.logLevel.String(), cmp.Or(c.logFormat, "text"))
	if err != nil {
		return usageError{err}
	}
	s := &survey.Survey{Log: log, Logger: logger, Components: c.program.Plan(), Shared: c.program.Shared, IsPlan: true, Sample: int(c.sample)}
	if c.data != "" {
		s.Data = state.Config{FS: state.OSFS(), Dir: c.data}
	}
	return PrintPlan(ctx, c.Out, s)
}

// PrintPlan runs a survey and prints its findings. It fails if the release is rejected.
func PrintPlan(ctx context.Context, out io.Writer, s *survey.Survey) error {
	program, results, err := s.Compare(ctx)
	if client.IsDenied(err) {
		return fmt.Errorf("%w; log in as a user with Read on the service's topics, checkpoints and inputs", err)
	} else if err != nil {
		return err
	}
	worst := deploy.Safe
	for i, findings := range results {
		worst = max(worst, findings.Verdict())
		fmt.Fprintf(out, "%s: %s\n", program.Components[i].Release.Label(), findings.Verdict())
		if s.Components[i].IsExternal {
			fmt.Fprintln(out, "  its tables in PostgreSQL are compared only at the start")
		}
		for _, f := range findings {
			if f.Verdict == deploy.Rejected {
				fmt.Fprintf(out, "  %s:\n    %s\n", f.Summary(), f.Remedy)
			} else if findings.Verdict() != deploy.Rejected {
				fmt.Fprintf(out, "  %s\n", f.Summary())
			}
		}
	}
	if s.Sample > 0 {
		fmt.Fprintln(out, "this plan has read only a sample, so the start may find more")
	}
	if worst == deploy.Rejected {
		return errors.New("this release is rejected; change it as the plan says")
	}
	printFolds(out, s, program)
	printRollback(out, program, results)
	return nil
}

// printFolds says how many events an instance of the new build folds before it is ready, and which states it keeps.
func printFolds(out io.Writer, s *survey.Survey, program deploy.Program) {
	var total int64
	var parts, kept []string
	for i, c := range program.Components {
		switch name := c.Release.Label(); {
		case s.Components[i].IsExternal:
			kept = append(kept, name+" keeps its tables in PostgreSQL across builds: if a projection has changed, raise Config.Version")
		case len(c.Past) > 0 && c.Trimmed, c.KeepsState() && slices.Contains(slices.Collect(maps.Values(c.Retention)), deploy.Compacted):
			kept = append(kept, name+" keeps its state across builds, because the log does not keep all its events")
		case c.Release.Version != 0 && c.KeepsState():
			kept = append(kept, name+" keeps its state across builds: if a fold has changed, raise SetStateVersion")
		default:
			total, parts = total+c.Events, append(parts, fmt.Sprintf("%s %d", name, c.Events))
		}
	}
	fmt.Fprintf(out, "each instance of a new build folds %d events", total)
	if len(parts) > 0 && len(program.Components) > 1 {
		fmt.Fprintf(out, " (%s)", strings.Join(parts, ", "))
	}
	fmt.Fprintln(out)
	for _, line := range kept {
		fmt.Fprintln(out, line)
	}
}

// rollbackLimit returns when a finding of the previous release will hold.
func rollbackLimit(f deploy.Finding) string {
	switch p, item := f.If, deploy.ParseEffect(f.If.Effect); {
	case p.Fact == deploy.Pending:
		return fmt.Sprintf("the previous release does not declare %s %s, so a return would strand any that are pending", item.Kind.Word(), item.Name)
	case p.Fact == deploy.Unfit:
		return fmt.Sprintf("the previous release cannot start while a pending %s %s does not fit its Go type", item.Kind.Word(), item.Name)
	case p.Unreadable:
		return fmt.Sprintf("the previous release cannot start once an event of type %s does not fit its Go type", p.Type)
	default:
		return fmt.Sprintf("the previous release cannot start once a new event of type %s is stored", p.Type)
	}
}

func printRollback(out io.Writer, program deploy.Program, planned []deploy.Findings) {
	var isRejected bool
	var reasons strings.Builder
	results, hasPast := deploy.Rollback(program)
	for i, component := range program.Components {
		var lines []string
		for _, f := range results[i] {
			if isRejected = isRejected || f.If == nil; f.If != nil {
				f.Text = rollbackLimit(f)
			}
			lines = append(lines, f.Text)
		}
		for _, f := range planned[i] {
			if f.RollbackLimit != "" {
				lines = append(lines, f.RollbackLimit)
			}
		}
		for _, line := range slices.Compact(lines) {
			fmt.Fprintf(&reasons, "  %s: %s\n", component.Release.Label(), line)
		}
	}
	label := "rollback"
	if program.HasRunBefore() { // The reader of a rollback's plan would take that word for this deployment.
		label = "return to the release that runs now"
	}
	switch {
	case !hasPast:
		fmt.Fprintln(out, "rollback: there is no previous release")
	case isRejected:
		fmt.Fprint(out, label, ": rejected\n", &reasons)
	case reasons.Len() > 0:
		fmt.Fprint(out, label, ": limited\n", &reasons)
	default:
		fmt.Fprint(out, label, ": works\n")
	}
}
