package scripts

import (
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/strictjson"
)

// A partitionEntry is one partition in the JSON files that scripts take. What the file leaves out is nil.
type partitionEntry struct {
	Topic     *string `json:"topic"`
	Partition *int32  `json:"partition"`
	Offset    *int64  `json:"offset"`
}

// readPartitions reads such a file. It returns at least one entry, each with a topic and a partition.
func readPartitions(file string) ([]partitionEntry, error) {
	text, err := readText(file)
	if err != nil {
		return nil, err
	}
	var plan struct {
		Version    *int             `json:"version"`
		Partitions []partitionEntry `json:"partitions"`
	}
	if err := strictjson.Unmarshal([]byte(text), &plan); err != nil {
		return nil, command.Usagef("%s: %w; see the example in the help", file, err)
	}
	if plan.Version != nil && *plan.Version != 1 {
		return nil, command.Usagef("%s has version %d; use 1", file, *plan.Version)
	}
	if len(plan.Partitions) == 0 {
		return nil, command.Usagef("%s has no partitions; see the example in the help", file)
	}
	var seen kadm.TopicsSet
	for i, p := range plan.Partitions {
		if p.Topic == nil || p.Partition == nil {
			return nil, command.Usagef("%s: entry %d needs a topic and a partition", file, i+1)
		}
		if seen.Lookup(*p.Topic, *p.Partition) {
			return nil, command.Usagef("%s names %s-%d twice; leave one out", file, *p.Topic, *p.Partition)
		}
		seen.Add(*p.Topic, *p.Partition)
	}
	return plan.Partitions, nil
}
