package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/backupcmd"
	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/transfer"
	"github.com/stela-db/stela/internal/displayonly"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/offline"
)

type topicRestore struct {
	topicImport
	from    backups.Request
	scratch string

	namesGroups bool // --with-groups is given, with either value.
	withErased  bool
	onUnerased  func(topic string, e backup.Erasure) error
}

func newTopicRestore(g *cli.Globals) *cobra.Command {
	c := &topicRestore{Globals: g}
	cmd := &cobra.Command{
		Use:   "restore TOPIC --from LOCATION",
		Short: "Restore one topic from a backup into the running cluster",
		Long: `Restore a topic under a new name, from the last point of a backup that has it.
For a deleted topic, that is the point before its deletion, even if a producer
has created the topic again. Events that the cluster has erased since then stay
erased; for an event store, the command therefore needs the HTTP API.

The command restores the whole point into a scratch directory, and imports the
topic from there as 'topic import' does. Run it again to resume it, with --at
if the backup has a newer point of the topic by then.

A new topic keeps its offsets. Under its old name, or with --with-groups, its
consumer groups and queues continue where they were at that point. Stop their
members first.

` + backups.LocationHelp,
		Example: `  stela topic restore orders --from s3://backups/stela
  stela topic restore orders --from backups --as orders
  stela topic restore orders --from backups --at '2 hours ago' --as old-orders`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch err := c.parseFlags(); {
			case err != nil:
				return err
			case c.from.Location == "":
				return command.Usagef("name the backup with --from")
			case cmd.Flag("at").Changed && c.from.At == "":
				return backupcmd.EmptyAt()
			}
			c.Topic, c.from.Getenv, c.from.Progress = cmp.Or(c.Topic, args[0]+"-restored"), g.Getenv, g.Err
			c.onUnerased, c.KeepVersions = *backupcmd.OnUnerased(g, cmd), true
			c.namesGroups, c.withErased = cmd.Flag("with-groups").Changed, backupcmd.WithErased(cmd)
			return cli.NeedsOnTopic(c.restoreTopic(cmd.Context(), args[0]), cli.ImportOperations, c.Topic)
		},
	}
	c.addFlags(cmd)
	backupcmd.AddWithErased(cmd)
	flags := cmd.Flags()
	flags.StringVar(&c.from.Location, "from", "", "the backup's `location`")
	flags.StringVar(&c.from.At, "at", "", "restore the topic as it last was at or before this `time`: "+command.TimeHelp)
	flags.StringVar(&c.Topic, "as", "", "the `name` of the new topic; by default TOPIC-restored")
	flags.BoolVar(&c.KeepOffsets, "with-groups", false, "also restore the topic's groups and queues; true under the old name")
	flags.StringVar(&c.scratch, "scratch", "", "a `directory` with room for the whole backup; by default the temporary one")
	return cmd
}

func (c *topicRestore) restoreTopic(ctx context.Context, name string) (err error) {
	point, err := c.choosePoint(ctx, name)
	if err != nil {
		return err
	}
	// The cluster usually knows the erasures that the backup cannot apply, so those count only after it was asked.
	var unapplied []backup.Erasure
	c.from.Unerased = new(func(topic string, e backup.Erasure) error {
		if topic == name {
			unapplied = append(unapplied, e)
		}
		return nil
	})
	files, backedUp, remove, err := c.from.Of(point).RestoreScratch(ctx, c.scratch)
	if err != nil {
		return err
	}
	defer remove()
	restored, err := offline.Open(files)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, restored.Close()) }()
	if err := c.repeatErasures(ctx, restored, name, backedUp.Cluster); err != nil {
		return err
	}
	for _, e := range unapplied {
		if restored.Redacts(name, e.Key, e.Before) {
			continue
		}
		if err := c.onUnerased(name, e); err != nil {
			return err
		}
	}
	c.Source = func(ctx context.Context, visit func(*recordline.Record) error) (*recordline.Topic, error) {
		return restored.Export(ctx, name, visit)
	}
	at := backup.FormatTime(point.Time)
	c.Label = "from a backup with --at " + at
	c.Original = imports.Original{Name: name, ID: point.ID}
	if err := c.chooseGroups(restored, name, at); err != nil {
		return err
	}
	result, err := c.run(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(c.Groups, func(g offline.Group) bool { return g.IsQueue && !g.Deleted && !g.Redrives }) {
		fmt.Fprintln(c.Err, cli.NoteLine("the backup cannot know which jobs were finished after its point %s, so those may run again", at))
	}
	t := importTable(result)
	if t.Add("point", at); len(result.Groups) > 0 {
		t.Add("groups and queues", strings.Join(result.Groups, ", "))
	}
	return c.Print(struct {
		transfer.Result
		Point string `json:"point"`
	}{result, at}, t)
}

// chooseGroups gives a copy under another name no queue unless asked, because its workers would run the jobs twice.
func (c *topicRestore) chooseGroups(from *offline.Reader, name, at string) error {
	groups, err := from.Groups(name)
	groups = slices.DeleteFunc(groups, isOfService)
	if c.Topic != name {
		groups = slices.DeleteFunc(groups, func(g offline.Group) bool { return g.Deleted || g.Redrives })
	}
	switch {
	case c.KeepOffsets || c.Topic == name && !c.namesGroups:
		c.Groups = groups
	case len(groups) > 0 && !c.namesGroups:
		fmt.Fprintln(c.Err, cli.NoteLine("the backup also has the topic's groups and queues, such as %q; to restore their positions, repeat the command with --with-groups --at %s", groups[0].Name, at))
	}
	return err
}

// isOfService reports whether a group only displays the lag of a service. That commits its offsets itself, so it
// need not stop for a restore.
func isOfService(g offline.Group) bool {
	return slices.ContainsFunc(g.Positions, func(p offline.Position) bool { return p.Metadata == displayonly.Metadata })
}

// choosePoint prefers a topic that is gone to the one that has its name now, and names the others.
func (c *topicRestore) choosePoint(ctx context.Context, name string) (chosen backup.TopicPoint, _ error) {
	live, err := c.liveTopic(ctx, name)
	if err != nil {
		return chosen, err
	}
	found, err := c.from.FindTopics(ctx, name)
	if err != nil {
		return chosen, err
	}
	chosen = found[0]
	if c.from.At != "" {
		return chosen, nil
	}
	if i := slices.IndexFunc(found, func(p backup.TopicPoint) bool { return p.ID != live }); i >= 0 {
		chosen = found[i]
	}
	for _, other := range found {
		switch at := backup.FormatTime(other.Time); {
		case other.ID == chosen.ID && other.ID == live:
			fmt.Fprintln(c.Err, cli.NoteLine("topic %s still exists, so this restores its newest point; --at selects an earlier one", name))
		case other.ID == live:
			fmt.Fprintln(c.Err, cli.NoteLine("this restores the deleted topic %s; for the one that exists now, add --at %s", name, at))
		case other.ID != chosen.ID:
			fmt.Fprintln(c.Err, cli.NoteLine("an earlier topic was also named %s; for that one, add --at %s", name, at))
		}
	}
	return chosen, nil
}

// liveTopic returns the ID of the topic that has a name now, or zero. It also tries the new name, so that
// a wrong one shows before the long restore.
func (c *topicRestore) liveTopic(ctx context.Context, name string) (id record.TopicID, _ error) {
	adm, done, err := c.Admin(ctx)
	if err != nil {
		return id, err
	}
	defer done()
	originals, err := adm.ListTopicsWithInternal(ctx, name)
	if err != nil {
		return id, cli.NeedsOnTopic(fmt.Errorf("check whether topic %s still exists: %w", name, err), "describe", name)
	}
	id = record.TopicID(originals[name].ID)
	topics, err := adm.ListTopicsWithInternal(ctx, c.Topic)
	if err != nil || topics[c.Topic].Err == nil {
		return id, err
	}
	trial := command.TopicCreation{Partitions: cmp.Or(c.Partitions, -1), Replicas: -1, Configs: c.Configs, DryRun: true}
	if _, failed := trial.Create(ctx, adm, c.Topic); !errors.Is(failed, kerr.TopicAlreadyExists) {
		err = failed.Err()
	}
	return id, err
}
