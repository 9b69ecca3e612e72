package servicecmd

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

func (c *commandLine) confirmRestoreFlags(flags *flag.FlagSet) {
	c.brokerFlags(flags)
	flags.StringVar(&c.restoredTopic, "topic", "", "the `topic` that was restored")
	if c.program.Components == nil { // An App defines its service only when it serves.
		flags.StringVar(&c.checkpointTopic, "checkpoint-topic", c.program.CheckpointTopic, "`topic` with the service's checkpoints")
	}
}

// confirmRestore calls the log, because no instance starts before the confirmation.
func (c *commandLine) confirmRestore(ctx context.Context) error {
	if c.restoredTopic == "" {
		return usagef("name the restored topic with --topic")
	}
	writer := Component{Name: c.program.Name, Topic: c.restoredTopic, CheckpointTopic: c.checkpointTopic}
	if c.program.Components != nil {
		owner := slices.IndexFunc(c.program.Components, func(component Component) bool { return component.Topic == c.restoredTopic })
		if owner < 0 {
			return usagef("this program does not append to topic %q, and only a topic's writer confirms its restore", c.restoredTopic)
		}
		writer = c.program.Components[owner]
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	log, err := c.dialBrokers(ctx)
	if err != nil {
		return err
	}
	defer log.Close()
	confirmed, err := checkpoints.ConfirmRestore(ctx, log, writer.Name, writer.Topic, writer.CheckpointTopic)
	switch {
	case err != nil:
	case confirmed.SettledLoss:
		fmt.Fprintf(c.Out, "%s no longer reports the streams of topic %s that have decided on lost inputs\n", writer.Name, writer.Topic)
	default:
		fmt.Fprintf(c.Out, "%s accepts topic %s with %d events; start its instances\n", writer.Name, writer.Topic, confirmed.Events)
	}
	return err
}

// dialBrokers returns a client for a subcommand that needs only --brokers.
func (c *commandLine) dialBrokers(ctx context.Context, http ...string) (*client.Client, error) {
	security, err := c.security()
	if err != nil {
		return nil, err
	}
	log, err := client.New(client.Config{Brokers: splitList(c.brokers), HTTP: http, ClientID: c.program.Name, Security: security})
	if err != nil {
		return nil, usageError{err}
	}
	if err := log.Ping(ctx); err != nil {
		log.Close()
		return nil, fmt.Errorf("%w; check --brokers and the login", err)
	}
	return log, nil
}
