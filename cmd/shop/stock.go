package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
)

func newStock(g *globalFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stock",
		Short: "Receive goods, and correct and show the stock",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newStockReceive(g), newStockAdjust(g), newStockShow(g))
	return cmd
}

func newStockReceive(g *globalFlags) *cobra.Command {
	var reference string
	cmd := &cobra.Command{
		Use:   "receive ARTICLE PIECES",
		Short: "Receive goods into the warehouse",
		Long:  "Receive goods into the warehouse. A repeated --ref is counted only once.",
		Example: `  shop stock receive BOOK 100
  shop stock receive BOOK 100 --ref delivery-17`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			parts, err := strconv.ParseInt(args[1], 10, 64)
			if err != nil || parts < 1 {
				return command.Usagef("%q is not a number of 1 or more", args[1])
			}
			if reference == "" {
				reference = uuid.NewString()
			}
			var received api.Received
			err = g.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
				received, err = c.Receive(ctx, args[0], parts, reference)
				return err
			})
			if err != nil {
				return err
			}
			t := &command.Table{Header: []string{"ARTICLE", "RECEIVED", "WAREHOUSE", "REFERENCE", "BEFORE"}}
			t.Add(received.SKU, received.Quantity, received.Warehouse, received.Reference, map[bool]string{true: "yes", false: "no"}[received.Duplicate])
			return g.print(received, t)
		},
	}
	cmd.Flags().StringVar(&reference, "ref", "", "`reference` of the delivery (default a new one)")
	return cmd
}

func newStockAdjust(g *globalFlags) *cobra.Command {
	var reference string
	var correction api.AdjustRequest
	cmd := &cobra.Command{
		Use:   "adjust ARTICLE --by PIECES --reason TEXT",
		Short: "Correct the available stock of an article",
		Long: `Add pieces to the available stock, or remove some with a negative number. The
stock cannot fall below zero. A repeated --ref is counted only once.`,
		Example: `  shop stock adjust BOOK --by -3 --reason "water damage"
  shop stock adjust LAMP --by 2 --reason recount --ref count-17`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if correction.Delta == 0 || correction.Reason == "" {
				return command.Usagef("a correction needs a number other than 0 and a reason; give both, as in --by -3 --reason damaged")
			}
			if reference == "" {
				reference = uuid.NewString()
			}
			var adjusted api.Adjusted
			err := g.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
				adjusted, err = c.Adjust(ctx, args[0], correction, reference)
				return err
			})
			if err != nil {
				return err
			}
			t := &command.Table{Header: []string{"ARTICLE", "CHANGE", "REASON", "WAREHOUSE", "REFERENCE", "REPEATED"}}
			t.Add(adjusted.SKU, adjusted.Delta, adjusted.Reason, adjusted.Warehouse, adjusted.Reference, map[bool]string{true: "yes", false: "no"}[adjusted.Duplicate])
			return g.print(adjusted, t)
		},
	}
	cmd.Flags().Int64Var(&correction.Delta, "by", 0, "`pieces` to add, or to remove if negative")
	cmd.Flags().StringVar(&correction.Reason, "reason", "", "`text` that says why")
	cmd.Flags().StringVar(&reference, "ref", "", "`reference` of the correction (default a new one)")
	return cmd
}

func newStockShow(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "show [ARTICLE...]",
		Short:   "Show available, reserved and shipped stock",
		Example: "  shop stock show\n  shop stock show BOOK LAMP",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			var stock []api.StockView
			err := g.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
				stock, err = c.Stock(ctx)
				return err
			})
			if err != nil {
				return err
			}
			stock, missing := articles(stock, args)
			t := &command.Table{Header: []string{"ARTICLE", "WAREHOUSE", "AVAILABLE", "RESERVED", "COMMITTED"}}
			for _, s := range stock {
				t.Add(s.SKU, s.Warehouse, s.Available, s.Reserved, s.Committed)
			}
			return g.printSome(missing, len(stock), stock, t)
		},
	}
}

// articles returns the stock of the named articles, by default all, and an error for each unknown one.
func articles(stock []api.StockView, names []string) ([]api.StockView, error) {
	if len(names) == 0 {
		return stock, nil
	}
	var missing command.Failures
	for _, name := range names {
		if !slices.ContainsFunc(stock, func(s api.StockView) bool { return s.SKU == name }) {
			missing = append(missing, command.WithHint(fmt.Errorf("no such article: %s", name), "list all with 'shop stock show'"))
		}
	}
	return slices.DeleteFunc(stock, func(s api.StockView) bool { return !slices.Contains(names, s.SKU) }), missing.Err()
}
