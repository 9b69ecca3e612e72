package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/command"
)

type groupSeek struct {
	*globalFlags
	topics     []string
	partitions []int32
	to         string
	dryRun     bool
}

type resetOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    int64  `json:"before"`
	After     int64  `json:"after"`
}

func newGroupSeek(g *globalFlags) *cobra.Command {
	c := &groupSeek{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "seek GROUP --to start|end|OFFSET|TIME",
		Short: "Change the committed offsets of an empty group",
		Long: `Change the committed offsets of a group without members.

--to is start (or earliest), end (or latest), an offset, or a time. A number is an
offset if every partition has it, and otherwise a Unix time; write offset:N or @N
to say which. An offset that a partition does not have and a time in the future
are rejected.`,
		Example: `  stela group seek audit --to start
  stela group seek audit --to 2h --topic orders --dry-run`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0]) },
	}
	flags := cmd.Flags()
	flags.StringSliceVarP(&c.topics, "topic", "t", nil, "the `topics` (default all for which the group has committed offsets)")
	flags.StringVar(&c.to, "to", "", "the `position`: start, end, an offset, "+command.TimeHelp)
	flags.Int32SliceVarP(&c.partitions, "partition", "p", nil, "change only these `partitions`")
	flags.BoolVar(&c.dryRun, "dry-run", false, "only show what would change")
	return cmd
}

func (c *groupSeek) run(ctx context.Context, group string) error {
	if c.to == "" {
		return command.Usagef("--to is missing; use start, end, an offset or a time")
	}
	adm, done, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := command.RejectQueues(ctx, adm, group); err != nil {
		return err
	}
	if err := c.checkNoMembers(ctx, group); err != nil {
		return err
	}
	committed, err := c.fetchOffsets(ctx, group)
	if err != nil {
		return fmt.Errorf("read offsets of group %s: %w", group, err)
	}
	topics := c.topics
	if len(topics) == 0 {
		if topics = committed.Partitions().Topics(); len(topics) == 0 {
			return command.WithHint(fmt.Errorf("group %s has no committed offsets", group), "name its topics with --topic")
		}
	}
	if _, err := describeTopics(ctx, adm, topics); err != nil {
		return err
	}
	targets, err := c.targets(ctx, adm, topics)
	if err != nil {
		return err
	}
	if !c.dryRun {
		err := c.askCoordinator(ctx, func(adm *kadm.Client) error { return adm.CommitAllOffsets(ctx, group, targets.Offsets()) })
		if err != nil {
			return fmt.Errorf("commit offsets of group %s: %w", group, err)
		}
	}
	sought := []resetOffset{}
	t := &command.Table{Header: []string{"TOPIC", "PARTITION", "BEFORE", "AFTER"}}
	for _, target := range targets.Offsets().Sorted() {
		s := resetOffset{Topic: target.Topic, Partition: target.Partition, Before: -1, After: target.At}
		if before, ok := committed.Lookup(target.Topic, target.Partition); ok {
			s.Before = before.At
		}
		sought = append(sought, s)
		t.Add(s.Topic, s.Partition, s.Before, s.After)
	}
	return c.print(sought, t)
}

func (g *globalFlags) checkNoMembers(ctx context.Context, group string) error {
	var described kadm.DescribedGroups
	err := g.askCoordinator(ctx, func(adm *kadm.Client) (err error) {
		described, err = adm.DescribeGroups(ctx, group)
		return errors.Join(err, described[group].Err)
	})
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return fmt.Errorf("describe group %s: %w", group, err)
	}
	if members := len(described[group].Members); members > 0 {
		return fmt.Errorf("group %s has %d members: %w", group, members, kerr.NonEmptyGroup)
	}
	return nil
}

// targets returns the offsets to commit.
func (c *groupSeek) targets(ctx context.Context, adm *kadm.Client, topics []string) (kadm.ListedOffsets, error) {
	list := func(lister command.OffsetLister) (kadm.ListedOffsets, error) {
		offsets, err := listOffsets(ctx, lister, topics...)
		if err != nil {
			return nil, err
		}
		return offsets, c.selectPartitions(offsets)
	}
	switch {
	case isStart(c.to):
		return list(adm.ListStartOffsets)
	case isEnd(c.to):
		return list(adm.ListEndOffsets)
	}
	now := time.Now()
	number, explicit := strings.CutPrefix(c.to, "offset:")
	if offset, err := strconv.ParseInt(number, 10, 64); err == nil {
		at, isTime := command.UnixTime(number)
		isTime = isTime && !explicit && at.Before(now.Add(clockSkew))
		starts, err := list(adm.ListStartOffsets)
		if err != nil {
			return nil, err
		}
		ends, err := list(adm.ListEndOffsets)
		if err != nil {
			return nil, err
		}
		if targets, err := seekOffset(offset, isTime, starts, ends); targets != nil || err != nil {
			return targets, err
		}
	}
	at, err := parsePastTime(c.to, now)
	if err != nil {
		return nil, command.Usagef("--to: %w, or use start, end or an offset", err)
	}
	return list(command.OffsetsAfter(adm, at))
}

// selectPartitions removes the partitions that --partition does not name.
func (c *groupSeek) selectPartitions(offsets kadm.ListedOffsets) error {
	for topic, partitions := range offsets {
		for _, partition := range c.partitions {
			if _, ok := partitions[partition]; !ok {
				return fmt.Errorf("topic %s has no partition %d; it has %d, numbered from 0", topic, partition, len(partitions))
			}
		}
		maps.DeleteFunc(partitions, func(partition int32, _ kadm.ListedOffset) bool {
			return len(c.partitions) > 0 && !slices.Contains(c.partitions, partition)
		})
	}
	return nil
}

// seekOffset returns the targets for a number, which isTime says may also be a Unix time. It returns
// neither targets nor an error if the number can only be that time.
func seekOffset(offset int64, isTime bool, starts, ends kadm.ListedOffsets) (targets kadm.ListedOffsets, err error) {
	fits := false
	for _, end := range ends.Offsets().Sorted() {
		target, _ := starts.Lookup(end.Topic, end.Partition)
		switch {
		case offset == 0: // It stands for the start, also after retention has removed records.
		case offset >= target.Offset && offset <= end.At:
			fits, target.Offset = true, offset
			starts[end.Topic][end.Partition] = target
		case err == nil:
			err = command.WithHint(fmt.Errorf("%s partition %d has offsets %d to %d, not %d", end.Topic, end.Partition, target.Offset, end.At, offset),
				"use start or end, or select partitions with --topic and --partition; nothing was changed")
		}
	}
	switch {
	case isTime && fits:
		return nil, command.Usagef("--to %d could be an offset or a Unix time; write offset:%[1]d or @%[1]d", offset)
	case isTime:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return starts, nil
}
