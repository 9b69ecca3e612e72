package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/notification"
)

func newConfirmRestore(g *globalFlags) *cobra.Command {
	var topic string
	cmd := &cobra.Command{
		Use:   "confirm-restore --topic TOPIC",
		Short: "Let a service start on its restored topic",
		Long: `Confirm that a service's topic was restored from a backup point after the
service's last event. If the point is earlier, restore the whole cluster instead,
because other services have acted on the events that are missing.

The command also ends the service's report of streams that have decided on lost
inputs. Check those streams first.`,
		Example: "  shop confirm-restore --topic payment-events",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return g.confirmRestore(cmd.Context(), topic) },
	}
	cmd.Flags().StringVar(&topic, "topic", "", "the `topic` that was restored")
	return cmd
}

func (g *globalFlags) confirmRestore(ctx context.Context, topic string) error {
	role := ""
	for _, t := range event.Topics() {
		if t.Name == topic {
			role = t.Writer
		}
	}
	if topic == notification.Topic {
		role = event.Notification
	}
	definition, err := g.config().Definition(role)
	if err != nil {
		return command.Usagef("--topic is %q; name the topic of a service's events, such as %s", topic, event.PaymentEvents)
	}
	log, err := client.New(g.config().Client)
	if err != nil {
		return command.Usage(err)
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	events, err := framework.ConfirmRestore(ctx, log, definition)
	if err != nil {
		return err
	}
	t := &command.Table{Header: []string{"SERVICE", "CONFIRMED TOPIC", "EVENTS"}}
	t.Add(role, topic, events)
	return g.print(map[string]any{"service": role, "topic": topic, "events": events}, t)
}
