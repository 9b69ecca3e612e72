package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/deploy"
)

// plan runs the check of a start, and writes nothing to the log.
func (c *commandLine) plan(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	log, err := c.dialBrokers(limited)
	if err != nil {
		return err
	}
	defer log.Close()
	return c.printPlan(ctx, log)
}

func (c *commandLine) printPlan(ctx context.Context, log *client.Client) error {
	s := survey{log: log, logger: slog.New(slog.NewTextHandler(c.Err, nil)), definitions: definitionsOf(c.components), strict: true}
	if c.app.Plan != nil {
		s.definitions = []Definition{c.app.Plan()}
	}
	program, results, err := s.compare(ctx)
	if client.IsDenied(err) {
		return fmt.Errorf("%w; log in as a user with Read on the service's topics, checkpoints and inputs", err)
	} else if err != nil {
		return err
	}
	worst := deploy.Safe
	for i, findings := range results {
		worst = max(worst, findings.Verdict())
		fmt.Fprintf(c.Out, "%s: %s\n", program.Components[i].Release.Label(), findings.Verdict())
		if s.definitions[i].external != nil {
			fmt.Fprintln(c.Out, "  its tables in PostgreSQL are compared only at the start")
		}
		for _, f := range findings {
			if f.Verdict == deploy.Rejected {
				fmt.Fprintf(c.Out, "  %s:\n    %s\n", f.Text, f.Remedy)
			} else if findings.Verdict() != deploy.Rejected {
				fmt.Fprintf(c.Out, "  %s\n", f.Text)
			}
		}
	}
	if worst == deploy.Rejected {
		return errors.New("this release would not start; change it as the plan says")
	}
	c.printRollback(program)
	return nil
}

func (c *commandLine) printRollback(program deploy.Program) {
	var hasPast, isRejected bool
	var reasons strings.Builder
	for _, component := range program.Components {
		findings, found := deploy.Rollback(component)
		hasPast = hasPast || found
		for _, f := range findings {
			switch {
			case f.If == nil:
				isRejected = true
			case f.If.Unreadable:
				f.Text = fmt.Sprintf("the previous release cannot start once an event of type %s does not fit its Go type", f.If.Type)
			default:
				f.Text = fmt.Sprintf("the previous release cannot start once a new event of type %s is stored", f.If.Type)
			}
			fmt.Fprintf(&reasons, "  %s: %s\n", component.Release.Label(), f.Text)
		}
	}
	switch {
	case !hasPast:
		fmt.Fprintln(c.Out, "rollback: there is no previous release")
	case isRejected:
		fmt.Fprint(c.Out, "rollback: rejected\n", &reasons)
	case reasons.Len() > 0:
		fmt.Fprint(c.Out, "rollback: limited\n", &reasons)
	default:
		fmt.Fprintln(c.Out, "rollback: works")
	}
}
