package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// A parkedService lists the parked events of a service.
type parkedService struct {
	Service string `json:"service"`
	framework.ParkedReport
}

// A parkedResult is the result of a replay or a drop in a service.
type parkedResult struct {
	Service string `json:"service"`
	framework.ParkedChange
}

func newParked(g *globalFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "parked",
		Short: "List, replay and drop events that a service cannot process",
		Long: `A service parks an event that it cannot process, along with all later events for
the same key, and continues with other keys. This happens when the event's type
is from a newer release, the event cannot be decoded, or it violates the
service's rules. The service makes no decisions for a parked key.

After an upgrade, a service automatically retries its parked events.`,
		Example: `  shop parked list
  shop parked replay order
  shop parked drop order --key 9827 --offset 17`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return g.listParked(cmd.Context(), args, framework.MaxParkedShown)
		},
	}
	cmd.AddCommand(newParkedList(g), newParkedReplay(g), newParkedDrop(g))
	return cmd
}

func newParkedList(g *globalFlags) *cobra.Command {
	limit := framework.MaxParkedShown
	cmd := &cobra.Command{
		Use:   "list [SERVICE...]",
		Short: "List parked events and why they are parked",
		Long: `List parked events and why they are parked. The parked events of a service that is not
running are read from its directory under --data.`,
		Example: "  shop parked list\n  shop parked list order payment -o json",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > framework.MaxParkedShown {
				return command.Usagef("--limit is %d; use 1 to %d", limit, framework.MaxParkedShown)
			}
			return g.listParked(cmd.Context(), args, limit)
		},
	}
	cmd.Flags().IntVar(&limit, "limit", limit, "list at most `n` events per service")
	return cmd
}

func (g *globalFlags) listParked(ctx context.Context, args []string, limit int) error {
	roles, err := g.watchedRoles(ctx, args)
	if err != nil {
		return err
	}
	list := []parkedService{}
	t := &command.Table{Header: []string{"SERVICE", "TOPIC", "PARTITION", "OFFSET", "KEY", "TYPE", "REASON"}}
	err = each(roles, len(args) > 0, func(role string) error {
		report, err := g.parkedOf(ctx, role, limit)
		if err != nil {
			return fmt.Errorf("parked events of %s: %w", role, err)
		}
		list = append(list, parkedService{Service: role, ParkedReport: report})
		for _, r := range report.Records {
			t.Add(role, r.Topic, r.Partition, r.Offset, r.Key, r.Type, command.OneLine(r.Reason))
		}
		return nil
	})
	return g.printSome(err, len(list), list, t)
}

func (g *globalFlags) parkedOf(ctx context.Context, role string, limit int) (report framework.ParkedReport, err error) {
	service, err := g.runningService(ctx, role)
	if err != nil {
		return report, err
	}
	if service != nil {
		ctx, cancel := context.WithTimeout(ctx, responseTimeout)
		defer cancel()
		return service.Parked(ctx, limit)
	}
	err = g.withStoppedState(role, func(tx *state.Tx) error {
		report, err = framework.ParkedOf(tx, limit)
		return err
	})
	return report, err
}

func newParkedReplay(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "replay [SERVICE...]",
		Short: "Retry parked events",
		Long: `Retry parked events, in order for each key. The services must be running. They
also retry at every start.`,
		Example: "  shop parked replay\n  shop parked replay order -o json",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return g.changeParked(cmd.Context(), args, "REPLAYED", func(ctx context.Context, c *framework.Client) (framework.ParkedChange, error) {
				return c.ReplayParked(ctx)
			})
		},
	}
}

func newParkedDrop(g *globalFlags) *cobra.Command {
	var choice framework.ParkedChoice
	var partition int32
	var offset int64
	cmd := &cobra.Command{
		Use:   "drop SERVICE",
		Short: "Skip parked events permanently",
		Long: `Skip parked events permanently, and process the events queued behind them. To
drop an event that is only queued, select it with --offset. Dropped events stay
in the log. The service must be running. The drop is recorded in the log, so it
applies to all instances of the service and to rebuilds.`,
		Example: `  shop parked drop order --key 9827
  shop parked drop order --topic order-events --partition 3 --offset 17
  shop parked drop payment --all`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("partition") {
				choice.Partition = &partition
			}
			if cmd.Flags().Changed("offset") {
				choice.Offset = &offset
			}
			if named := choice.Key != "" || choice.Topic != "" || choice.Offset != nil; named == choice.All {
				return command.Usagef("which events? give --key, --topic or --offset, or --all")
			}
			return g.changeParked(cmd.Context(), args, "DROPPED", func(ctx context.Context, c *framework.Client) (framework.ParkedChange, error) {
				return c.DropParked(ctx, choice)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&choice.Key, "key", "", "drop the events with this `key`")
	flags.StringVar(&choice.Topic, "topic", "", "drop the events in this `topic`")
	flags.Int32Var(&partition, "partition", 0, "drop the events in this partition `number`")
	flags.Int64Var(&offset, "offset", 0, "drop the event at this `offset`")
	flags.BoolVar(&choice.All, "all", false, "drop all parked events of the service")
	command.MarkConfirmations(cmd, "all")
	return cmd
}

// changeParked calls change for running services and prints the results.
func (g *globalFlags) changeParked(ctx context.Context, args []string, head string, change func(context.Context, *framework.Client) (framework.ParkedChange, error)) error {
	roles, err := g.watchedRoles(ctx, args)
	if err != nil {
		return err
	}
	var results []parkedResult
	t := &command.Table{Header: []string{"SERVICE", head, "LEFT"}}
	err = each(roles, len(args) > 0, func(role string) error {
		service, err := g.runningService(ctx, role)
		if err != nil {
			return err
		}
		if service == nil {
			return command.WithHint(absentError{errors.New(role + " is not running")}, "start it with 'shop up', which replays what it can, or name its address with --gateway")
		}
		callCtx, cancel := context.WithTimeout(ctx, 2*responseTimeout)
		done, err := change(callCtx, service)
		cancel()
		if err != nil {
			return fmt.Errorf("parked events of %s: %w", role, err)
		}
		results = append(results, parkedResult{Service: role, ParkedChange: done})
		t.Add(role, done.Changed, done.Left)
		return nil
	})
	return g.printSome(err, len(results), results, t)
}
