package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
)

func newTopic(g *globalFlags) *cobra.Command {
	return newParentCommand("topic", "Create, list, show, change, trim and delete topics",
		newTopicCreate(g), newTopicList(g), newTopicDescribe(g), newTopicAlter(g), newTopicTrim(g), newTopicDelete(g))
}

// parseAssignments parses texts of the form name=value.
func parseAssignments(texts []string) (command.Assignments, error) {
	pairs := command.Assignments{}
	for _, text := range texts {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return nil, command.Usagef("%q is not name=value", text)
		}
		if err := pairs.Add(name, value); err != nil {
			return nil, err
		}
	}
	return pairs, nil
}

// describeTopics returns the details of the named topics, in order, or of all when none is named.
func describeTopics(ctx context.Context, adm *kadm.Client, names []string) ([]kadm.TopicDetail, error) {
	list := adm.ListTopics
	if len(names) > 0 { // internal topics are listed only by name
		list = adm.ListTopicsWithInternal
	}
	var details kadm.TopicDetails
	var err error
	_ = command.RetryElection(ctx, func() error { // a node that has just started may not know a topic yet
		details, err = list(ctx, names...)
		return details.Error()
	})
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	sorted := details.Sorted()
	if len(names) > 0 {
		sorted = sorted[:0]
		for _, name := range names {
			sorted = append(sorted, details[name])
		}
	}
	var failed command.Failures
	found := sorted[:0]
	for _, detail := range sorted {
		if detail.Err != nil {
			failed = append(failed, fmt.Errorf("topic %s: %w", detail.Topic, detail.Err))
			continue
		}
		found = append(found, detail)
	}
	return found, failed.Err()
}
