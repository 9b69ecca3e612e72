package command

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// In Kafka's protocol a queue is a group of the type share. It has no committed offsets, so the
// commands for consumer groups leave it to 'stela queue'.

// ListConsumerGroups lists all groups except queues.
func ListConsumerGroups(ctx context.Context, adm *kadm.Client) (kadm.ListedGroups, error) {
	return ListGroups(ctx, adm, "classic", "consumer")
}

// ListQueues returns the sorted names of the queues.
func ListQueues(ctx context.Context, adm *kadm.Client) ([]string, error) {
	groups, err := ListGroups(ctx, adm, "share")
	return groups.Groups(), err
}

// RejectQueues returns an error if one of the groups is a queue. Other errors are left to the
// requests of the caller.
func RejectQueues(ctx context.Context, adm *kadm.Client, groups ...string) error {
	if len(groups) == 0 {
		return nil
	}
	described, _ := adm.DescribeShareGroups(ctx, groups...)
	var failed Failures
	for _, name := range groups {
		if g, ok := described[name]; ok && g.Err == nil {
			failed = append(failed, WithHint(fmt.Errorf("%s is a queue, not a consumer group", name), "see 'stela queue --help'"))
		}
	}
	return failed.Err()
}

// DeleteGroups deletes empty groups and their committed offsets.
func DeleteGroups(ctx context.Context, adm *kadm.Client, groups []string) (Outcomes, error) {
	responses, err := adm.DeleteGroups(ctx, groups...)
	if err != nil {
		return nil, fmt.Errorf("delete groups: %w", err)
	}
	outcomes := Outcomes{}
	for _, name := range groups {
		outcomes[name] = kerr.GroupIDNotFound
		if response, ok := responses[name]; ok {
			outcomes[name] = response.Err
		}
	}
	return outcomes, nil
}
