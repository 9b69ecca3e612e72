package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/order"
)

// searchProgressInterval is the time between two lines of progress in the search for addresses.
const searchProgressInterval = 2 * time.Second

// forget calls the log and not the gateway, so that the services need no permission to erase keys.
type forget struct {
	*globalFlags

	customer string
	waitOnly bool
	logNamed bool // the user gave --brokers
}

type forgetResult struct {
	Customer  string   `json:"customer"`
	KeyErased bool     `json:"keyErased"`
	Orders    int      `json:"orders"`
	Plaintext []string `json:"plaintextOrders,omitempty"`
}

func newForget(g *globalFlags) *cobra.Command {
	f := &forget{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "forget CUSTOMER",
		Short: "Make a customer's addresses unreadable, permanently",
		Long: `Erase the key that encrypts a customer's addresses, and wait until no node has it
and no gateway uses it. Orders, totals and the customer's id stay.

The command then searches the log for addresses of the customer that an earlier
release or a Kafka client stored in plain text. If there are any, it names their
orders and exits with status 1.`,
		Example: "  shop forget ada\n  shop forget ada --wait-only",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.customer, f.logNamed = args[0], cmd.Flags().Changed("brokers")
			if f.customer == "" {
				return command.Usagef("the customer's id is empty; give the id that 'shop get' shows")
			}
			return f.run(cmd.Context())
		},
	}
	cmd.Flags().BoolVar(&f.waitOnly, "wait-only", false, "erase nothing, and resume the wait of an interrupted forget")
	return cmd
}

func (f *forget) run(ctx context.Context) error {
	log, err := client.New(f.config().Client)
	if err != nil {
		return command.Usage(err)
	}
	defer log.Close()
	if err := f.checkLog(ctx, log); err != nil {
		return err
	}
	result := forgetResult{Customer: f.customer}
	if result.KeyErased, err = f.eraseKey(ctx, log); err != nil {
		return err
	}
	if result.Orders, result.Plaintext, err = f.search(ctx, log); err != nil {
		return fmt.Errorf("search for addresses in plain text: %w", err)
	}
	if !result.KeyErased && result.Orders == 0 {
		return command.WithHint(fmt.Errorf("customer %q has no key and no orders", f.customer), "check the spelling")
	}
	t := &command.Table{Header: []string{"CUSTOMER", "KEY", "ORDERS", "STILL READABLE"}}
	t.Add(f.customer, map[bool]string{true: "erased", false: "none"}[result.KeyErased], result.Orders, len(result.Plaintext))
	if err := f.print(result, t); err != nil || len(result.Plaintext) == 0 {
		return err
	}
	return command.WithHint(fmt.Errorf("these orders keep their address in plain text: %s", strings.Join(result.Plaintext, ", ")),
		"to remove such an order entirely, run 'stela stream erase TOPIC ORDER --before end' for %s, %s, %s and %s, then stop the order service and delete its directory",
		event.OrderCommands, event.OrderEvents, event.PaymentEvents, event.ShippingEvents)
}

// checkLog makes a wrong address fail soon, since the erasure has no time limit. It also keeps the
// command from erasing a key in the default cluster when --gateway names another shop.
func (f *forget) checkLog(ctx context.Context, log *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	if _, err := log.EndOffsets(ctx, event.OrderCommands, event.OrderEvents); err != nil {
		return err
	}
	if _, err := log.Stream(event.OrderCommands, "any").Start(ctx); err != nil && !errors.Is(err, client.ErrStreamNotFound) {
		return err
	}
	if f.Gateway == shop.DefaultAddress {
		return nil
	}
	c := gateway.NewClient(f.Gateway, nil, f.security)
	defer c.Close()
	if !f.logNamed {
		// A gateway that is down, or that refuses the caller, confirms nothing.
		if status, _ := c.Status(ctx); status.Cluster == "" {
			return command.WithHint(fmt.Errorf("the gateway at %s does not say which cluster it uses, so nothing was erased", f.Gateway),
				"name the cluster with --brokers and --http")
		}
	}
	return f.compareClusters(ctx, c)
}

// eraseKey reports whether the customer had a key.
func (f *forget) eraseKey(ctx context.Context, log *client.Client) (bool, error) {
	keys := personal.NewKeys(log, event.OrderKeys)
	erase := keys.Forget
	if f.waitOnly {
		erase = keys.AwaitForgotten
	}
	err := erase(ctx, f.customer, func(e client.Erasure) { fmt.Fprintf(f.Err, "the erasure is %s\n", e) })
	if err == nil {
		fmt.Fprintf(f.Err, "waiting %s for the gateways to drop the key\n", personal.CacheAge)
		select {
		case <-time.After(personal.CacheAge):
			return true, nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	switch {
	case errors.Is(err, personal.ErrUnknownPerson), errors.Is(err, personal.ErrNoPerson), client.IsUnknownTopic(err):
		return false, nil
	case errors.Is(err, personal.ErrNotPermitted):
		return false, command.WithHint(err, "log in as a user with Read and Delete on topic %s", event.OrderKeys)
	case errors.Is(err, client.ErrNoErasure):
		return false, command.WithHint(err, "leave out --wait-only")
	case ctx.Err() != nil:
		return false, command.WithHint(err, "resume with --wait-only")
	}
	return false, err
}

// search counts the customer's orders and returns those with an address in plain text. It reads the
// log, because the read model may lag and does not know the records that the order service rejected.
func (f *forget) search(ctx context.Context, log *client.Client) (count int, plaintext []string, err error) {
	request := client.ReplayRequest{}
	if request.From, err = log.StartOffsets(ctx, event.OrderCommands, event.OrderEvents); err != nil {
		return 0, nil, err
	}
	if request.To, err = log.EndOffsets(ctx, event.OrderCommands, event.OrderEvents); err != nil {
		return 0, nil, err
	}
	readable := map[string]bool{} // by order
	request.Visit = func(r client.Record) error {
		var o struct {
			CustomerID      string
			OrderID, ShipTo json.RawMessage // A Kafka client's id may be a number.
		}
		if isTheirs := json.Unmarshal(r.Value, &o) == nil && o.CustomerID == f.customer; !isTheirs {
			return nil
		}
		id := strings.Trim(string(o.OrderID), `"`)
		isPlain := order.HasAddress(r.Value) && !event.IsEncrypted(o.ShipTo, f.customer)
		readable[id] = readable[id] || isPlain
		switch {
		case !isPlain || string(r.Key) == id:
		case r.Key == nil:
			fmt.Fprintf(f.Err, "warning: order %q has an address in a record without a key; run 'stela stream erase-record %s --partition %d --offset %d'\n",
				id, r.Topic, r.Partition, r.Offset)
		default:
			fmt.Fprintf(f.Err, "warning: order %q has an address under the key %q in %s; erase that stream too\n", id, r.Key, r.Topic)
		}
		return nil
	}
	reported := time.Now()
	request.Progress = func(p client.Progress) {
		if time.Since(reported) >= searchProgressInterval {
			reported = time.Now()
			fmt.Fprintf(f.Err, "searched %d of %d events for addresses in plain text\n", p.Done, p.Total)
		}
	}
	err = log.Replay(ctx, request)
	return len(readable), slices.DeleteFunc(slices.Sorted(maps.Keys(readable)), func(id string) bool { return !readable[id] }), err
}
