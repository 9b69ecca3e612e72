package servicecmd

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

func (c *commandLine) resetFlags(flags *flag.FlagSet) {
	flags.StringVar(&c.brokers, "brokers", client.DefaultBroker, "Kafka `addresses` of the log on this machine, comma separated")
	flags.StringVar(&c.brokers, "b", c.brokers, "the same `addresses` as --brokers")
	if c.program.Data != "" {
		flags.StringVar(&c.data, "data", c.program.Data, "`directory` with the instance's database")
	}
	flags.BoolVar(&c.confirmed, "yes", false, "delete what the command otherwise only lists")
}

// A deletion is one step of a reset.
type deletion struct {
	what string
	run  func() error
}

// reset deletes all that the program has stored. It first reaches every place, so that a wrong
// setting or a running instance deletes nothing.
func (c *commandLine) reset(ctx context.Context) error {
	for _, broker := range splitList(c.brokers) {
		if !network.IsLoopback(broker) {
			return usagef("reset is for development, so --brokers must be localhost:PORT or a loopback address, and not %q", broker)
		}
	}
	deletions, err := c.stateDeletions()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	log, err := c.dialBrokers(ctx)
	if err != nil {
		return err
	}
	defer log.Close()
	var topics []string
	for _, d := range c.program.Components {
		if topics = append(topics, d.CheckpointTopic); d.Topic != "" {
			topics = append(topics, d.RoutesTopic, d.Topic)
			if err := checkStopped(ctx, log, &d); err != nil {
				return err
			}
		}
		if d.OpenExternal != nil {
			store, err := d.OpenExternal(ctx, external.Options{Scratch: true, Local: true, Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				return fmt.Errorf("%s: %w", d.Name, err)
			}
			defer store.Close()
			deletions = append(deletions, deletion{"all versions of " + d.Name + " in PostgreSQL", func() error { return store.RemoveVersions(ctx) }})
		}
	}
	ids, err := log.TopicIDs(ctx, topics...)
	if err != nil {
		return err
	}
	for _, topic := range slices.DeleteFunc(topics, func(topic string) bool { return ids[topic] == "" }) {
		deletions = append(deletions, deletion{"topic " + topic, func() error { return log.DeleteTopic(ctx, topic) }})
	}
	return c.runDeletions(deletions)
}

// checkStopped finds the instances with other directories, including those of a production cluster
// that a tunnel has given a loopback address. A service may run without the permission for its group.
func checkStopped(ctx context.Context, log *client.Client, d *Component) error {
	members, err := log.CountMembers(ctx, d.Group)
	if members > 0 {
		return fmt.Errorf("%s is running on this log; stop all instances first, and wait 10 seconds if you have killed one", d.Name)
	}
	if client.IsDenied(err) {
		return nil
	}
	return err
}

// stateDeletions covers the directories of all components, including those that the program no longer has.
func (c *commandLine) stateDeletions() (deletions []deletion, err error) {
	dirs := []string{c.data}
	if c.program.Shared {
		entries, err := os.ReadDir(c.data)
		if err != nil && !os.IsNotExist(err) {
			return nil, err
		}
		for _, entry := range entries {
			dirs = append(dirs, filepath.Join(c.data, entry.Name()))
		}
	}
	for _, dir := range dirs {
		if dir == "" || !state.IsServiceDirectory(dir) {
			continue
		}
		if state.InUse(dir) {
			return nil, fmt.Errorf("an instance is running on %s; stop all instances first", dir)
		}
		deletions = append(deletions, deletion{"the state in " + dir, func() error { return state.Remove(dir) }})
	}
	return deletions, nil
}

func (c *commandLine) runDeletions(deletions []deletion) error {
	if len(deletions) == 0 {
		fmt.Fprintln(c.Out, "there is nothing to delete")
		return nil
	}
	if !c.confirmed {
		for _, d := range deletions {
			fmt.Fprintln(c.Out, "would delete", d.what)
		}
		return usagef("nothing was deleted: add --yes to delete all this for good")
	}
	for _, d := range deletions {
		if err := d.run(); err != nil {
			return fmt.Errorf("%w; correct that, and repeat the command", err)
		}
		fmt.Fprintln(c.Out, "deleted", d.what)
	}
	return nil
}
