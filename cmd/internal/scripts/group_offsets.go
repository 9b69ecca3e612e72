package scripts

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/parse"
)

// resetOffsets commits new offsets, or only shows them.
func (c *call) resetOffsets(ctx context.Context, adm *kadm.Client, groups []string) error {
	scenario, err := c.action("to-earliest", "to-latest", "to-current", "to-offset", "shift-by", "to-datetime", "by-duration", "from-file")
	if err != nil {
		return err
	}
	if c.has("execute") && c.has("dry-run") {
		return command.Usagef("--execute and --dry-run exclude each other; give one")
	}
	if scenario != "from-file" && c.has("topic") == c.has("all-topics") {
		return command.Usagef("--reset-offsets needs --topic or --all-topics")
	}
	if !c.has("execute") && !c.has("dry-run") && !c.has("export") {
		fmt.Fprintln(c.err, "WARN: nothing is changed without --execute")
	}
	var failed command.Failures
	t := &table{header: []string{"GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"}, widths: []int{15, 15, 10}}
	for _, group := range groups {
		offsets, err := c.newOffsets(ctx, adm, group, scenario)
		if err == nil && c.has("execute") && len(offsets) > 0 {
			err = adm.CommitAllOffsets(ctx, group, offsets)
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("reset offsets of group %s: %w", group, err))
			continue
		}
		for _, o := range offsets.Sorted() {
			t.rows = append(t.rows, []string{group, o.Topic, fmt.Sprint(o.Partition), fmt.Sprint(o.At)})
		}
	}
	if c.has("export") {
		w := csv.NewWriter(c.data)
		for _, row := range t.rows {
			if len(groups) == 1 {
				row = row[1:]
			}
			if err := w.Write(row); err != nil {
				return err
			}
		}
		w.Flush()
		fmt.Fprintln(c.out)
		return cmp.Or(failed.Err(), w.Error())
	}
	if len(t.rows) > 0 {
		fmt.Fprintln(c.out)
		t.write(c.out)
	}
	return failed.Err()
}

// newOffsets returns the offsets that a group is reset to.
func (c *call) newOffsets(ctx context.Context, adm *kadm.Client, group, scenario string) (kadm.Offsets, error) {
	g, err := command.DescribeGroup(ctx, adm, group)
	if err != nil {
		return nil, err
	}
	committed, err := command.CommittedOffsets(ctx, adm, group)
	if err != nil {
		return nil, err
	}
	if err := command.RejectDisplayOnly(committed); err != nil {
		return nil, err
	}
	if g.State != "Empty" && g.State != command.StateDead {
		return nil, command.WithHint(fmt.Errorf("the group is not inactive, its state is %s", g.State), "stop its members first")
	}
	if scenario == "from-file" {
		offsets, err := c.readResetPlan(group)
		if err != nil {
			return nil, err
		}
		return c.withinLog(ctx, adm, offsets)
	}
	scope := committed.TopicsSet()
	if c.has("topic") {
		if scope, err = c.partitions(ctx, adm); err != nil {
			return nil, err
		}
	}
	if len(scope) == 0 {
		return nil, nil
	}
	listed, err := c.listResetOffsets(ctx, adm, scenario, scope.Topics())
	if err != nil {
		return nil, err
	}
	fixed, err := c.number(map[bool]string{true: "shift-by", false: "to-offset"}[scenario == "shift-by"], 0)
	if err != nil {
		return nil, err
	}
	offsets := kadm.Offsets{}
	for _, topic := range scope.Sorted() {
		for _, p := range topic.Partitions {
			current, isCommitted := committed.Lookup(topic.Topic, p)
			at, ok := listed.Lookup(topic.Topic, p)
			if !ok || at.Err != nil {
				return nil, fmt.Errorf("offset of %s-%d: %w", topic.Topic, p, cmp.Or(at.Err, error(kerr.UnknownTopicOrPartition)))
			}
			offset := at.Offset
			switch {
			case scenario == "to-offset":
				offset = fixed
			case scenario == "to-current" && isCommitted:
				offset = current.At
			case scenario == "shift-by" && !isCommitted:
				return nil, command.WithHint(fmt.Errorf("%s-%d has no committed offset to shift", topic.Topic, p), "use --to-offset or --to-earliest")
			case scenario == "shift-by":
				offset = current.At + fixed
			}
			offsets.AddOffset(topic.Topic, p, offset, -1)
		}
	}
	return c.withinLog(ctx, adm, offsets)
}

// listResetOffsets lists the offsets that a scenario is about, by default the ends.
func (c *call) listResetOffsets(ctx context.Context, adm *kadm.Client, scenario string, topics []string) (kadm.ListedOffsets, error) {
	at := time.Now()
	var err error
	switch scenario {
	case "to-earliest":
		return command.ListOffsets(ctx, adm.ListStartOffsets, topics...)
	case "to-datetime":
		at, err = parseDateTime(c.text(scenario))
	case "by-duration":
		var ago time.Duration
		ago, err = parseDuration(c.text(scenario))
		at = at.Add(-ago)
	default:
		return command.ListOffsets(ctx, adm.ListEndOffsets, topics...)
	}
	if err != nil {
		return nil, err
	}
	if at.After(time.Now()) { // Kafka's script accepts such a time too.
		fmt.Fprintf(c.err, "WARN: --%s gives a time in the future (%s), which skips all unread records\n", scenario, at.Format(time.RFC3339))
	}
	return command.ListOffsets(ctx, command.OffsetsAfter(adm, at.UnixMilli()), topics...)
}

// parseDateTime parses a time as Kafka does: UTC unless it has a zone.
func parseDateTime(text string) (time.Time, error) {
	at, err := parse.Time(text, time.Now().UTC())
	if err != nil {
		return at, command.Usagef("--to-datetime: %w", err)
	}
	return at, nil
}

var isoDuration = regexp.MustCompile(`^(-)?[Pp](?:(-?\d+)[Dd])?(?:[Tt](?:(-?\d+)[Hh])?(?:(-?\d+)[Mm])?(?:(-?\d+(?:\.\d+)?)[Ss])?)?$`)

// parseDuration parses a duration as Java does, such as P1DT2H.
func parseDuration(text string) (time.Duration, error) {
	parts := isoDuration.FindStringSubmatch(text)
	if parts == nil || strings.Join(parts[2:], "") == "" {
		return 0, command.Usagef("--by-duration is %q; give a duration like P1DT2H3M4S", text)
	}
	var all time.Duration
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		if parts[i+2] == "" {
			continue
		}
		n, err := strconv.ParseFloat(parts[i+2], 64)
		if err != nil {
			return 0, command.Usagef("--by-duration is %q: %w; give a shorter one", text, err)
		}
		all += time.Duration(n * float64(unit))
	}
	if parts[1] != "" {
		all = -all
	}
	return all, nil
}

// withinLog moves offsets that are before the first record or behind the last one.
func (c *call) withinLog(ctx context.Context, adm *kadm.Client, offsets kadm.Offsets) (kadm.Offsets, error) {
	topics := offsets.TopicsSet().Topics()
	if len(topics) == 0 {
		return offsets, nil
	}
	starts, err := command.ListOffsets(ctx, adm.ListStartOffsets, topics...)
	if err != nil {
		return nil, err
	}
	ends, err := command.ListOffsets(ctx, adm.ListEndOffsets, topics...)
	if err != nil {
		return nil, err
	}
	moved := kadm.Offsets{}
	for _, o := range offsets.Sorted() {
		start, _ := starts.Lookup(o.Topic, o.Partition)
		end, ok := ends.Lookup(o.Topic, o.Partition)
		if err := cmp.Or(start.Err, end.Err); err != nil || !ok {
			return nil, fmt.Errorf("%s-%d: %w", o.Topic, o.Partition, cmp.Or(err, error(kerr.UnknownTopicOrPartition)))
		}
		nearest := min(max(o.At, start.Offset), end.Offset)
		if nearest != o.At {
			fmt.Fprintf(c.err, "WARN: %s-%d has no offset %d, so %d is used\n", o.Topic, o.Partition, o.At, nearest)
		}
		moved.AddOffset(o.Topic, o.Partition, nearest, -1)
	}
	return moved, nil
}

// partitions returns what --topic names.
func (c *call) partitions(ctx context.Context, adm *kadm.Client) (kadm.TopicsSet, error) {
	named := kadm.TopicsSet{}
	for _, text := range c.texts("topic") {
		topic, numbers, ok := strings.Cut(text, ":")
		if !ok {
			details, err := adm.ListTopicsWithInternal(ctx, topic)
			if err = cmp.Or(err, details[topic].Err); err != nil {
				return nil, fmt.Errorf("topic %s: %w", topic, err)
			}
			named.Add(topic, details[topic].Partitions.Numbers()...)
			continue
		}
		for number := range strings.SplitSeq(numbers, ",") {
			n, err := strconv.ParseInt(number, 10, 32)
			if err != nil || n < 0 {
				return nil, command.Usagef("--topic is %q; give partitions as topic:0,1", text)
			}
			named.Add(topic, int32(n))
		}
	}
	return named, nil
}

// readResetPlan reads the offsets of a group from the file that --export made. Lines without a group are for the only one.
func (c *call) readResetPlan(group string) (kadm.Offsets, error) {
	name := c.text("from-file")
	text, err := readText(name)
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil {
		return nil, command.Usagef("%s: %w; it must be as --export prints it", name, err)
	}
	offsets := kadm.Offsets{}
	for i, row := range rows {
		if len(row) == 4 {
			if row[0] != group {
				continue
			}
			row = row[1:]
		}
		if len(row) != 3 {
			return nil, command.Usagef("%s line %d has %d columns; give topic, partition and offset", name, i+1, len(row))
		}
		partition, partitionError := strconv.ParseInt(strings.TrimSpace(row[1]), 10, 32)
		offset, offsetError := strconv.ParseInt(strings.TrimSpace(row[2]), 10, 64)
		if err := errors.Join(partitionError, offsetError); err != nil {
			return nil, command.Usagef("%s line %d: %w; give topic, partition and offset", name, i+1, err)
		}
		offsets.AddOffset(row[0], int32(partition), offset, -1)
	}
	if len(offsets) == 0 {
		return nil, command.Usagef("%s has no offsets of group %s; make it with --export", name, group)
	}
	return offsets, nil
}

// deleteOffsets deletes the committed offsets of what --topic names.
func (c *call) deleteOffsets(ctx context.Context, adm *kadm.Client, groups []string) error {
	if len(groups) != 1 || !c.has("topic") {
		return command.Usagef("--delete-offsets needs one --group, and --topic")
	}
	named, err := c.partitions(ctx, adm)
	if err != nil {
		return err
	}
	deleted, err := adm.DeleteOffsets(ctx, groups[0], named)
	if errors.Is(err, kerr.PolicyViolation) {
		committed, _ := command.CommittedOffsets(ctx, adm, groups[0]) // Without them, the code has to do.
		err = cmp.Or(command.RejectDisplayOnly(committed), err)
	}
	if err != nil {
		return fmt.Errorf("delete offsets of group %s: %w", groups[0], err)
	}
	t := &table{header: []string{"TOPIC", "PARTITION", "STATUS"}, widths: []int{15, 10}}
	var failed error
	for _, topic := range named.Sorted() {
		for _, p := range slices.Sorted(slices.Values(topic.Partitions)) {
			status := "Successful"
			if err, _ := deleted.Lookup(topic.Topic, p); err != nil {
				status = "Error: " + err.Error()
				failed = cmp.Or(failed, fmt.Errorf("delete offsets of %s-%d: %w", topic.Topic, p, err))
			}
			t.rows = append(t.rows, []string{topic.Topic, fmt.Sprint(p), status})
		}
	}
	if failed == nil {
		fmt.Fprintf(c.out, "Request succeeded for deleting offsets from group %s.\n", command.Escape(groups[0]))
	}
	fmt.Fprintln(c.out)
	t.write(c.out)
	return failed
}
