package placed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

// DeadLettersConfig is the config of a queue that names its dead-letter topic.
const DeadLettersConfig = "errors.deadletterqueue.topic.name"

// A QueuePosition is what Kafka or Stela reports of a queue in one partition.
type QueuePosition struct {
	Topic      string
	Partition  int32
	Start, Lag int64            // -1 if they are unknown
	Progress   *record.Progress // nil if the cluster reports none
}

// QueuePositions returns a queue's positions in all its topics.
func QueuePositions(ctx context.Context, kafka *kgo.Client, queue string) (positions []QueuePosition, _ error) {
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queue}}
	request.Groups[0].UnknownTags.Set(record.ProgressTag, nil)
	response, err := request.RequestWith(ctx, kafka)
	if err != nil || len(response.Groups) != 1 {
		return nil, cmp.Or(err, errors.New("the response lacks the queue"))
	}
	g := &response.Groups[0]
	err = responseError(g.ErrorCode, g.ErrorMessage)
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			position := QueuePosition{Topic: t.Topic, Partition: p.Partition, Start: p.StartOffset, Lag: p.Lag}
			p.UnknownTags.Each(func(tag uint32, value []byte) {
				if tag == record.ProgressTag {
					progress, malformed := record.ParseProgress(value)
					position.Progress, err = &progress, cmp.Or(err, malformed)
				}
			})
			positions, err = append(positions, position), cmp.Or(err, responseError(p.ErrorCode, p.ErrorMessage))
		}
	}
	return positions, err
}

// SetProgress gives a queue without members its progress, by topic and partition. It creates the queue if necessary.
func SetProgress(ctx context.Context, kafka *kgo.Client, queue string, all map[string]map[int32]record.Progress) error {
	request := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	request.GroupID = queue
	for topic, partitions := range all {
		t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
		for number, progress := range partitions {
			p := kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: number, StartOffset: int64(progress.First())}
			p.UnknownTags.Set(record.ProgressTag, progress.Append(nil))
			t.Partitions = append(t.Partitions, p)
		}
		request.Topics = append(request.Topics, t)
	}
	response, err := request.RequestWith(ctx, kafka)
	if err != nil {
		return err
	}
	err = responseError(response.ErrorCode, response.ErrorMessage)
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, responseError(p.ErrorCode, p.ErrorMessage))
		}
	}
	return err
}

// QueueConfigs returns the configs that are set for a queue.
func QueueConfigs(ctx context.Context, kafka *kgo.Client, queue string) (map[string]string, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: queue}}
	response, err := request.RequestWith(ctx, kafka)
	if err != nil {
		return nil, err
	}
	configs := map[string]string{}
	for _, r := range response.Resources {
		err = cmp.Or(err, responseError(r.ErrorCode, r.ErrorMessage))
		for _, c := range r.Configs {
			if c.Source == kmsg.ConfigSourceGroupConfig && c.Value != nil {
				configs[c.Name] = *c.Value
			}
		}
	}
	return configs, namePermission(err, "DescribeConfigs", queue)
}

// ConfigureQueue sets and removes configs of a queue. With createsTopic, it first creates the dead-letter
// topic that they name, unless that exists.
func ConfigureQueue(ctx context.Context, kafka *kgo.Client, queue string, set map[string]string, remove []string, createsTopic bool) error {
	if letters := strings.TrimSpace(set[DeadLettersConfig]); letters != "" && createsTopic {
		if err := createDeadLetterTopic(ctx, kafka, letters); err != nil {
			return fmt.Errorf("create dead-letter topic %s: %w", letters, err)
		}
	}
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: queue}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(set[name])})
	}
	for _, name := range remove {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	response, err := request.RequestWith(ctx, kafka)
	if err != nil {
		return err
	}
	for _, r := range response.Resources {
		err = cmp.Or(err, responseError(r.ErrorCode, r.ErrorMessage))
	}
	return namePermission(err, "AlterConfigs", queue)
}

// namePermission says what a denied request needs, because Kafka's protocol does not.
func namePermission(err error, operation, queue string) error {
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		return fmt.Errorf("the user needs %s on group %q: %w", operation, queue, err)
	}
	return err
}

func createDeadLetterTopic(ctx context.Context, kafka *kgo.Client, name string) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "errors.deadletterqueue.group.enable", Value: new("true")}},
	}}
	response, err := request.RequestWith(ctx, kafka)
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		// A user without Create cannot tell whether the topic exists. If it does not, the node rejects the configs.
		if t.ErrorCode != kerr.TopicAlreadyExists.Code && t.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			err = cmp.Or(err, responseError(t.ErrorCode, t.ErrorMessage))
		}
	}
	return err
}
