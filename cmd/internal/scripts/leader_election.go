package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/command"
)

var leaderElectionScript = script{
	name: "kafka-leader-election", summary: "let the preferred replicas lead; all partitions of a shard move together",
	options: slices.Concat(connectionOptions, []option{
		{name: "election-type", value: "TYPE", help: "preferred or unclean; a replica that lacks records never leads"},
		{name: "all-topic-partitions", help: "for all partitions"},
		{name: "topic", value: "TOPIC", help: "for --partition of this topic"},
		{name: "partition", value: "NUMBER", help: "a partition of the topic"},
		{name: "path-to-json-file", value: "FILE", help: `for partitions as in {"partitions": [{"topic": "orders", "partition": 1}]}`},
		{name: "admin.config", alias: "command-config"},
	}),
	run: runLeaderElection,
}

func runLeaderElection(ctx context.Context, c *call) error {
	kind := strings.ToUpper(c.text("election-type"))
	how, ok := map[string]kadm.ElectLeadersHow{"PREFERRED": kadm.ElectPreferredReplica, "UNCLEAN": kadm.ElectLiveReplica}[kind]
	if !ok {
		return command.Usagef("give --election-type preferred or unclean")
	}
	partitions, err := c.electionPartitions()
	if err != nil {
		return err
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	results, err := adm.ElectLeaders(ctx, how, partitions)
	if err != nil {
		return fmt.Errorf("elect leaders: %w", err)
	}
	return c.printElections(kind, results)
}

// electionPartitions returns the partitions that the options name, or nil for all.
func (c *call) electionPartitions() (kadm.TopicsSet, error) {
	source, err := c.action("all-topic-partitions", "topic", "path-to-json-file")
	if err != nil {
		return nil, err
	}
	if c.has("topic") != c.has("partition") {
		return nil, command.Usagef("give --topic and --partition together")
	}
	var partitions kadm.TopicsSet
	switch source {
	case "topic":
		number, err := c.number("partition", 0)
		if err != nil || number < 0 || number > math.MaxInt32 {
			return nil, command.Usagef("--partition is %q; give the number of a partition", c.text("partition"))
		}
		partitions.Add(c.text("topic"), int32(number))
	case "path-to-json-file":
		entries, err := readPartitions(c.text(source))
		if err != nil {
			return nil, err
		}
		for _, p := range entries {
			partitions.Add(*p.Topic, *p.Partition)
		}
	}
	return partitions, nil
}

// printElections prints what became of each partition, and returns the first failure.
func (c *call) printElections(kind string, results kadm.ElectLeadersResults) error {
	var elected, unchanged []string
	var failure error
	for _, topic := range slices.Sorted(maps.Keys(results)) {
		for _, number := range slices.Sorted(maps.Keys(results[topic])) {
			result, name := results[topic][number], fmt.Sprintf("%s-%d", topic, number)
			switch err := command.WithMessage(result.Err, result.ErrMessage); {
			case err == nil:
				elected = append(elected, name)
			case errors.Is(err, kerr.ElectionNotNeeded):
				unchanged = append(unchanged, name)
			default:
				fmt.Fprintf(c.out, "Error completing leader election (%s) for partition: %s: %v\n", kind, name, err)
				failure = cmp.Or(failure, fmt.Errorf("elect the leader of %s: %w", name, err))
			}
		}
	}
	if len(elected) > 0 {
		fmt.Fprintf(c.out, "Successfully completed leader election (%s) for partitions %s\n", kind, strings.Join(elected, ", "))
	}
	if len(unchanged) > 0 {
		fmt.Fprintf(c.out, "Valid replica already elected for partitions %s\n", strings.Join(unchanged, ", "))
	}
	return failure
}
