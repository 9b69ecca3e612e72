package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
)

var getOffsetsScript = script{
	name: "kafka-get-offsets", summary: "print offsets of partitions",
	options: slices.Concat(connectionOptions, []option{
		{name: "broker-list", alias: "bootstrap-server"},
		{name: "topic", value: "PATTERN", help: "only topics that match this regular expression"},
		{name: "partitions", value: "NUMBER,...", help: "only these partitions"},
		{name: "topic-partitions", value: "TOPIC:NUMBER,...", help: "only these, also as topic:2-5, topic:3- or topic:-3, without the upper bound"},
		{name: "time", value: "TIME", help: "latest or -1 (the default), earliest or -2, max-timestamp or -3, or a time in milliseconds"},
		{name: "exclude-internal-topics", help: "leave out internal topics"},
	}),
	run: runGetOffsets,
}

// A partitionFilter selects partitions from the first on, without the end.
type partitionFilter struct {
	topic      *regexp.Regexp
	first, end int32
}

func runGetOffsets(ctx context.Context, c *call) error {
	filters, err := c.partitionFilters()
	if err != nil {
		return err
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	topics, err := command.ListTopics(ctx, adm, !c.has("exclude-internal-topics"))
	if err != nil {
		return err
	}
	selected := map[string][]int32{}
	for _, t := range topics {
		for _, p := range slices.Sorted(maps.Keys(t.Partitions)) {
			if slices.ContainsFunc(filters, func(f partitionFilter) bool { return f.topic.MatchString(t.Topic) && p >= f.first && p < f.end }) {
				selected[t.Topic] = append(selected[t.Topic], p)
			}
		}
	}
	if len(selected) == 0 {
		return command.WithHint(errors.New("could not match any topic-partitions with the specified filters"), "list topics with kafka-topics.sh --list")
	}
	names := slices.Sorted(maps.Keys(selected))
	offsets, err := c.listOffsets(ctx, adm, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		for _, p := range selected[name] {
			found, ok := offsets.Lookup(name, p)
			switch {
			case !ok || found.Err != nil:
				fmt.Fprintf(c.err, "Skip getting offsets for topic-partition %s-%d due to error: %v\n", name, p, found.Err)
			case found.Offset >= 0:
				fmt.Fprintf(c.out, "%s:%d:%d\n", name, p, found.Offset)
			}
		}
	}
	return nil
}

// listOffsets lists the offsets that --time asks for.
func (c *call) listOffsets(ctx context.Context, adm *kadm.Client, topics []string) (kadm.ListedOffsets, error) {
	switch text := cmp.Or(c.text("time"), "latest"); text {
	case "latest", "-1":
		return command.ListOffsets(ctx, adm.ListEndOffsets, topics...)
	case "earliest", "-2":
		return command.ListOffsets(ctx, adm.ListStartOffsets, topics...)
	case "max-timestamp", "-3":
		return command.ListOffsets(ctx, adm.ListMaxTimestampOffsets, topics...)
	case "earliest-local", "-4":
		return command.ListOffsets(ctx, adm.ListLocalLogStartOffsets, topics...)
	case "latest-tiered", "-5":
		return command.ListOffsets(ctx, adm.ListLatestRemoteOffsets, topics...)
	default:
		at, err := strconv.ParseInt(text, 10, 64)
		if err != nil || at < 0 {
			return nil, command.Usagef("--time is %q; give latest, earliest, max-timestamp or a time in milliseconds", text)
		}
		offsets, err := command.ListOffsets(ctx, command.OffsetsAfter(adm, at), topics...)
		for _, partitions := range offsets {
			for p, o := range partitions {
				if o.Timestamp < 0 { // no record is that new: franz-go returns the end, Kafka's tool prints nothing
					o.Offset = -1
					partitions[p] = o
				}
			}
		}
		return offsets, err
	}
}

var partitionRule = regexp.MustCompile(`^([^:]*)(?::(?:(\d+)|(\d*)-(\d*))?)?$`)

// partitionFilters returns what --topic, --partitions or --topic-partitions select.
func (c *call) partitionFilters() ([]partitionFilter, error) {
	if c.has("topic-partitions") && (c.has("topic") || c.has("partitions")) {
		return nil, command.Usagef("--topic-partitions cannot be used with --topic or --partitions; give one")
	}
	var filters []partitionFilter
	if c.has("topic-partitions") {
		for rule := range strings.SplitSeq(c.text("topic-partitions"), ",") {
			parts := partitionRule.FindStringSubmatch(rule)
			if parts == nil {
				return nil, command.Usagef("--topic-partitions has %q; give topic:3, topic:2-5 or topic", rule)
			}
			f := partitionFilter{end: math.MaxInt32}
			var err error
			if f.topic, err = namePattern(cmp.Or(parts[1], ".*")); err != nil {
				return nil, err
			}
			if parts[2] != "" {
				f.first = partitionNumber(parts[2])
				f.end = f.first + 1
			}
			if parts[3] != "" {
				f.first = partitionNumber(parts[3])
			}
			if parts[4] != "" {
				f.end = partitionNumber(parts[4])
			}
			filters = append(filters, f)
		}
		return filters, nil
	}
	topic, err := namePattern(cmp.Or(c.text("topic"), ".*"))
	if err != nil {
		return nil, err
	}
	if c.text("partitions") == "" {
		return []partitionFilter{{topic, 0, math.MaxInt32}}, nil
	}
	for text := range strings.SplitSeq(c.text("partitions"), ",") {
		if _, err := strconv.ParseInt(text, 10, 32); err != nil {
			return nil, command.Usagef("--partitions has %q; give numbers, separated by commas", text)
		}
		n := partitionNumber(text)
		filters = append(filters, partitionFilter{topic, n, n + 1})
	}
	return filters, nil
}

// partitionNumber parses digits. No partition has a number that is too large.
func partitionNumber(text string) int32 {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return math.MaxInt32 - 1
	}
	return int32(n)
}
