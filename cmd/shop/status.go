package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/shop/gateway"
)

func newStatus(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the status and the lag of the services",
		Example: "  shop status\n  shop status -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var status gateway.Status
			err := g.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
				status, err = c.Status(ctx)
				return err
			})
			if err != nil {
				return err
			}
			t := &command.Table{Header: []string{"SERVICE", "STATE", "LAG", "SECONDS", "REJECTED", "PARKED", "FOREIGN", "CALLS", "PARTITIONS", "DETAIL"}}
			for _, s := range status.Services {
				lag := fmt.Sprint(s.LagEvents)
				if s.LagEvents < 0 {
					lag = "?"
				}
				t.Add(s.Service, s.State, lag, fmt.Sprintf("%.1f", s.LagSeconds), s.Aside, s.Parked, s.Foreign, s.PendingCalls, cmp.Or(s.Partitions, "-"), s.Detail)
			}
			log := &command.Table{}
			log.Add("log", status.Log)
			for _, cause := range status.Causes {
				log.Add(status.Status, cause)
			}
			return g.print(status, t, log)
		},
	}
}
