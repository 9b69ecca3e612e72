package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
)

func newCancel(g *globalFlags) *cobra.Command {
	var reason string
	var wait bool
	cmd := &cobra.Command{
		Use:   "cancel ORDER",
		Short: "Cancel an order and refund its payment",
		Long: `Ask for an order to be cancelled. Unless its parcel leaves first, the payment is
refunded and the stock is released. Repeating the command changes nothing. It
fails for an order that was shipped, rejected or declined.`,
		Example: `  shop cancel 9827
  shop cancel 9827 --reason "ordered twice" --wait`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var result gateway.Cancellation
			var token string
			err := g.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
				result, token, err = c.Cancel(ctx, args[0], reason)
				return err
			})
			if err != nil {
				return err
			}
			if wait {
				return g.awaitCancellation(cmd, args[0], token)
			}
			t := &command.Table{Header: []string{"ORDER", "STATUS", "CANCELLATION"}}
			t.Add(result.OrderID, result.Status, map[bool]string{false: "requested", true: "already requested"}[result.Duplicate])
			return g.print(result, t)
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`text` that says why; it is not encrypted (default customer_request)")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait up to 30 s for the outcome, and fail if the parcel leaves first")
	return cmd
}

func (g *globalFlags) awaitCancellation(cmd *cobra.Command, id, token string) error {
	view, err := g.show(cmd, id, gateway.GetOptions{Token: token, Until: api.Cancelled, Wait: api.MaxWait})
	if err == nil && view.Status == api.Shipped {
		return command.WithHint(fmt.Errorf("order %s shipped before the cancellation arrived, and is not refunded", id), "see 'shop history %s'", id)
	}
	return err
}
