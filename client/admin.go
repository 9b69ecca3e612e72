package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/election"
)

// A Topic describes a topic to create.
type Topic struct {
	Name       string
	Partitions int32             // from 1
	Replicas   int16             // 0: the cluster's default
	Configs    map[string]string // for example "eventstore.enable": "true"
}

// EventStoreTopic describes an event store that keeps its events forever.
func EventStoreTopic(name string, partitions int32) Topic {
	return Topic{Name: name, Partitions: partitions, Configs: map[string]string{
		keyEventStore: "true", "retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete",
	}}
}

// keyEventStore is the topic config that makes a topic an event store.
const keyEventStore = "eventstore.enable"

// keyTags is the topic config that indexes tags. It can be set only at creation.
const keyTags = "eventstore.tags"

// CreateTopics creates the topics that do not exist yet and leaves existing ones as they are. If one that should be an
// event store exists and is not, the error is a *NotEventStoreError; see ConvertTopic.
// If one should index tags and does not, the error wraps ErrTagsNotIndexed.
//
// An existing topic needs no permission to create it. Without DescribeConfigs, the client asks the
// HTTP API whether it is an event store, and does not check its tags.
func (c *Client) CreateTopics(ctx context.Context, topics ...Topic) error {
	admin, err := c.adminClient()
	if err != nil {
		return err
	}
	for _, topic := range topics {
		configs := map[string]*string{}
		for name, value := range topic.Configs {
			configs[name] = &value
		}
		replicas := topic.Replicas
		if replicas == 0 {
			replicas = -1
		}
		response, err := admin.CreateTopic(ctx, topic.Partitions, replicas, configs, topic.Name)
		if errors.Is(err, kerr.TopicAlreadyExists) || errors.Is(err, kerr.TopicAuthorizationFailed) && c.hasTopic(ctx, topic.Name) {
			response.ErrMessage, err = "", checkEventStore(ctx, admin, topic)
			if errors.Is(err, kerr.TopicAuthorizationFailed) && c.isEventStore(ctx, topic.Name) {
				continue
			}
		}
		if err != nil {
			if response.ErrMessage != "" {
				return fmt.Errorf("create topic %s: %w: %s", topic.Name, err, response.ErrMessage)
			}
			return fmt.Errorf("create topic %s: %w", topic.Name, err)
		}
	}
	return nil
}

// DeleteTopic deletes a topic with all its records, which cannot be undone.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	admin, err := c.adminClient()
	if err != nil {
		return err
	}
	response, err := admin.DeleteTopic(ctx, name)
	if err = cmp.Or(err, response.Err); err != nil {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	return nil
}

// hasTopic reports whether a topic is known to exist.
func (c *Client) hasTopic(ctx context.Context, name string) bool {
	ids, err := c.TopicIDs(ctx, name)
	return err == nil && ids[name] != ""
}

// isEventStore reports whether a node says so over HTTP, where Describe is enough. It tries each node
// only once, because a program that uses only Kafka's protocol may reach none.
func (c *Client) isEventStore(ctx context.Context, name string) bool {
	for _, address := range c.config.HTTP {
		var topic struct{ EventStore bool }
		if got, err := c.getEvents(ctx, address, "/v1/topics/"+url.PathEscape(name)); err == nil {
			return json.Unmarshal(got.body, &topic) == nil && topic.EventStore
		}
	}
	return false
}

// ConvertTopic makes an existing topic an event store, which cannot be undone. Its records become
// the first events of their keys' streams and no longer expire. If the cluster rejects that, for
// example because the topic is compacted, the error is a *NotEventStoreError with the cause.
func (c *Client) ConvertTopic(ctx context.Context, topic string) error {
	admin, err := c.adminClient()
	if err != nil {
		return err
	}
	responses, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: keyEventStore, Value: new("true")}}, topic)
	var response kadm.AlterConfigsResponse
	if err == nil {
		response, err = responses.On(topic, nil)
	}
	switch err = cmp.Or(err, response.Err); {
	case err == nil:
		return nil
	case errors.Is(err, kerr.PolicyViolation):
		return &NotEventStoreError{Topic: topic, Rejection: response.ErrMessage}
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return &NotEventStoreError{Topic: topic, Rejection: fmt.Sprintf("topic %s is not an event store, and converting it needs the permission AlterConfigs", topic)}
	}
	return fmt.Errorf("convert topic %s: %w", topic, err)
}

// checkEventStore returns an error if an existing topic is not an event store and should be.
func checkEventStore(ctx context.Context, admin *kadm.Client, topic Topic) error {
	if topic.Configs[keyEventStore] != "true" && topic.Configs[keyTags] != "true" {
		return nil
	}
	described, err := admin.DescribeTopicConfigs(ctx, topic.Name)
	if err != nil {
		return err
	}
	configs, err := described.On(topic.Name, nil)
	if err == nil {
		err = configs.Err
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf("it exists already, and checking that it is an event store needs the permission DescribeConfigs: %w", err)
	}
	if err != nil {
		return err
	}
	hasTags := func(c kadm.Config) bool { return c.Key == keyTags && c.MaybeValue() == "true" }
	if topic.Configs[keyTags] == "true" && !slices.ContainsFunc(configs.Configs, hasTags) {
		return fmt.Errorf("it exists already: %w", ErrTagsNotIndexed)
	}
	for _, config := range configs.Configs {
		if config.Key == keyEventStore && config.MaybeValue() != "true" {
			return &NotEventStoreError{Topic: topic.Name}
		}
	}
	return nil
}

// EndOffsets returns the current end of each partition of the topics: the high watermark. It waits up to 5 s
// for a partition that has no leader.
func (c *Client) EndOffsets(ctx context.Context, topics ...string) (Offsets, error) {
	return c.offsets(ctx, (*kadm.Client).ListEndOffsets, topics)
}

// StableOffsets returns the last stable offset of each partition of the topics: the start of its
// oldest open transaction, or its end if there is none. It waits like EndOffsets.
func (c *Client) StableOffsets(ctx context.Context, topics ...string) (Offsets, error) {
	return c.offsets(ctx, (*kadm.Client).ListCommittedOffsets, topics)
}

// StartOffsets returns the first retained offset of each partition of the topics: 0 until retention has removed
// something. It waits like EndOffsets.
func (c *Client) StartOffsets(ctx context.Context, topics ...string) (Offsets, error) {
	return c.offsets(ctx, (*kadm.Client).ListStartOffsets, topics)
}

// EpochEnd returns the offset of a partition's first record with a leader epoch above the given one, or the
// partition's end if there is none. A record that was read with this epoch at or after that offset is lost. The
// result is -1 for an epoch that is negative or has not begun.
func (c *Client) EpochEnd(ctx context.Context, topic string, partition, epoch int32) (int64, error) {
	admin, err := c.adminClient()
	if err != nil {
		return 0, err
	}
	var request kadm.OffsetForLeaderEpochRequest
	request.Add(topic, partition, epoch)
	ends, err := admin.OffsetForLeaderEpoch(ctx, request)
	end, found := ends[topic][partition]
	if err = cmp.Or(err, end.Err); err == nil && !found {
		err = kerr.UnknownTopicOrPartition
	}
	if err != nil {
		return 0, fmt.Errorf("find the end of epoch %d in partition %d of %s: %w", epoch, partition, topic, err)
	}
	return end.EndOffset, nil
}

// electionTimeout bounds the wait for the successor of a partition's leader, which takes about a second at most.
const electionTimeout = 5 * time.Second

func (c *Client) offsets(ctx context.Context, list func(*kadm.Client, context.Context, ...string) (kadm.ListedOffsets, error), topics []string) (Offsets, error) {
	admin, err := c.adminClient()
	if err != nil {
		return nil, err
	}
	var listed kadm.ListedOffsets
	err = election.Wait{Timeout: electionTimeout, Interval: metadataMinAge}.Retry(ctx, func() (err error) {
		listed, err = list(admin, ctx, topics...)
		return cmp.Or(err, listed.Error())
	})
	if err != nil {
		return nil, fmt.Errorf("list offsets of %v: %w", topics, err)
	}
	offsets := Offsets{}
	for _, topic := range topics {
		for partition, offset := range listed[topic] {
			offsets.Set(topic, partition, offset.Offset)
		}
		if len(offsets[topic]) == 0 {
			return nil, fmt.Errorf("list offsets of %s: %w", topic, kerr.UnknownTopicOrPartition)
		}
	}
	return offsets, nil
}

// TopicIDs returns the ids of those of the topics that exist. A topic that is deleted and created
// again gets a new id.
func (c *Client) TopicIDs(ctx context.Context, topics ...string) (map[string]string, error) {
	k, err := c.sharedKafka()
	if err != nil {
		return nil, err
	}
	request := kmsg.NewPtrMetadataRequest()
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	metadata, err := c.histories.metadata(ctx, k, request)
	if err != nil {
		return nil, fmt.Errorf("describe topics %v: %w", topics, err)
	}
	if cluster := metadata.ClusterID; cluster != nil && *cluster != "" {
		c.clusterID.Store(cluster)
	}
	ids := map[string]string{}
	for _, topic := range metadata.Topics {
		if topic.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return nil, fmt.Errorf("describe topics %v: %w", topics, &kadm.AuthError{Err: kerr.TopicAuthorizationFailed})
		}
		if topic.ErrorCode == 0 && topic.Topic != nil {
			ids[*topic.Topic] = kadm.TopicID(topic.TopicID).String()
		}
	}
	return ids, nil
}

// Ping returns an error if no broker responds.
func (c *Client) Ping(ctx context.Context) error {
	admin, err := c.adminClient()
	if err != nil {
		return err
	}
	metadata, err := admin.BrokerMetadata(ctx)
	if err != nil {
		return fmt.Errorf("reach brokers %v: %w", c.config.Brokers, err)
	}
	if metadata.Cluster != "" {
		c.clusterID.Store(&metadata.Cluster)
	}
	return nil
}
