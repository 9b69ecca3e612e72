package command

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// DeleteTopics returns the topics that it deleted, and the failures.
func DeleteTopics(ctx context.Context, adm *kadm.Client, topics []string) ([]string, Failures) {
	responses, err := adm.DeleteTopics(ctx, topics...)
	if err != nil {
		return nil, Failures{fmt.Errorf("delete topics: %w", err)}
	}
	outcomes := Outcomes{}
	for topic, response := range responses {
		outcomes[topic] = WithMessage(response.Err, response.ErrMessage)
	}
	return outcomes.Split(topics, "delete topic %s")
}

// AddPartitions raises the number of partitions of each topic to total.
func AddPartitions(ctx context.Context, adm *kadm.Client, total int, topics []string) (Outcomes, error) {
	responses, err := adm.UpdatePartitions(ctx, total, topics...)
	outcomes := Outcomes{}
	for topic, response := range responses {
		outcomes[topic] = WithMessage(response.Err, response.ErrMessage)
	}
	return outcomes, err
}
