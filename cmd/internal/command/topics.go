package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CheckCaughtUp returns an error if a node has not caught up since its start. Such a node closes the connection of a
// request for all topics, which has no place for an error. So this asks for a topic by an unknown id.
func CheckCaughtUp(ctx context.Context, node kmsg.Requestor) error {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{TopicID: [16]byte{0: 0xff}}}
	response, err := request.RequestWith(ctx, node)
	if err != nil {
		return fmt.Errorf("list topics: %w", err)
	}
	if len(response.Topics) == 1 && response.Topics[0].ErrorCode == kerr.LeaderNotAvailable.Code {
		return WithHint(errors.New("the node does not know the topics, because it has not caught up since its start"), "'stela cluster health' says what it is waiting for")
	}
	return nil
}

// ListTopics returns all topics, sorted by name.
func ListTopics(ctx context.Context, adm *kadm.Client, internal bool) ([]kadm.TopicDetail, error) {
	topics, err := DescribeTopics(ctx, adm, nil)
	return slices.DeleteFunc(topics, func(t kadm.TopicDetail) bool { return t.IsInternal && !internal }), err
}

// DescribeTopics returns those of the named topics that exist, in order, and an error for the others.
func DescribeTopics(ctx context.Context, adm *kadm.Client, names []string) ([]kadm.TopicDetail, error) {
	var details kadm.TopicDetails
	var err error
	_ = RetryElection(ctx, func() error { // A node that has just started may not know a topic yet.
		details, err = adm.ListTopicsWithInternal(ctx, names...)
		return details.Error()
	})
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	if len(names) == 0 {
		names = details.Names()
	}
	var failed Failures
	var found []kadm.TopicDetail
	for _, name := range names {
		if detail := details[name]; detail.Err != nil {
			failed = append(failed, fmt.Errorf("topic %s: %w", name, detail.Err))
		} else {
			found = append(found, detail)
		}
	}
	return found, failed.Err()
}

// A TopicCreation says how to create topics. A count of -1 stands for the cluster's default.
type TopicCreation struct {
	Partitions          int32
	Replicas            int16
	Configs             Assignments
	IfNotExists, DryRun bool
}

// A CreatedTopic has no counts if it existed.
type CreatedTopic struct {
	Topic      string `json:"topic"`
	Partitions int32  `json:"partitions"`
	Replicas   int16  `json:"replicas"`
	Existed    bool   `json:"existed,omitempty"`
}

// Create returns the topics that it created or was allowed to find, and the failures.
func (c *TopicCreation) Create(ctx context.Context, adm *kadm.Client, names ...string) (created []CreatedTopic, failed Failures) {
	configs := map[string]*string{}
	for name, value := range c.Configs {
		configs[name] = &value
	}
	create := adm.CreateTopics
	if c.DryRun {
		create = adm.ValidateCreateTopics
	}
	responses, err := create(ctx, c.Partitions, c.Replicas, configs, names...)
	if err != nil {
		return nil, Failures{fmt.Errorf("create topics: %w", err)}
	}
	for _, name := range names {
		response, ok := responses[name]
		switch existed := c.IfNotExists && errors.Is(response.Err, kerr.TopicAlreadyExists); {
		case !ok:
			failed = append(failed, fmt.Errorf("create topic %s: missing in the broker's response", name))
		case response.Err != nil && !existed:
			failed = append(failed, fmt.Errorf("create topic %s: %w", name, WithMessage(response.Err, response.ErrMessage)))
		default:
			created = append(created, CreatedTopic{name, response.NumPartitions, response.ReplicationFactor, existed})
		}
	}
	return created, failed
}

// DeleteRecords deletes the records before the offsets, and waits for leaders. The error is the first
// of any partition.
func DeleteRecords(ctx context.Context, adm *kadm.Client, before kadm.Offsets) (deleted kadm.DeleteRecordsResponses, err error) {
	remove := func() error {
		deleted, err = adm.DeleteRecords(ctx, before)
		return cmp.Or(err, deleted.Error())
	}
	// A deletion up to the end is not repeated, since it would remove newer records each time.
	if slices.ContainsFunc(before.Sorted(), func(o kadm.Offset) bool { return o.At < 0 }) {
		_, _ = ListOffsets(ctx, adm.ListEndOffsets, before.TopicsSet().Topics()...) // The deletion reports any failure.
		err = remove()
	} else {
		err = RetryElection(ctx, remove)
	}
	return deleted, err
}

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
	return partitionOutcomes(adm.UpdatePartitions(ctx, total, topics...))
}

// CheckAddPartitions returns what AddPartitions would, and changes nothing.
func CheckAddPartitions(ctx context.Context, adm *kadm.Client, total int, topics []string) (Outcomes, error) {
	return partitionOutcomes(adm.ValidateUpdatePartitions(ctx, total, topics...))
}

func partitionOutcomes(responses kadm.CreatePartitionsResponses, err error) (Outcomes, error) {
	outcomes := Outcomes{}
	for topic, response := range responses {
		outcomes[topic] = WithMessage(response.Err, response.ErrMessage)
	}
	return outcomes, err
}
