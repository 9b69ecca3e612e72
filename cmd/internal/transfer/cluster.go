package transfer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
)

// A Cluster is where a topic is exported from or imported to. All fields must be set.
type Cluster struct {
	Kafka    *kgo.Client
	Library  *client.Client
	Progress Progress
	// Note tells the user of something that differs from what the command's name promises.
	Note func(format string, args ...any)
}

// configs has the values of a topic's configs by name.
type configs map[string]string

func (c configs) has(name, word string) bool { return strings.Contains(strings.ToLower(c[name]), word) }

func (c configs) isEventStore() bool { return c.has("eventstore.enable", "true") }

func (c configs) isCompacted() bool { return c.has("cleanup.policy", "compact") }

func (c configs) setsTimes() bool { return c.has("message.timestamp.type", "logappendtime") }

// isBelow reports whether a config is a limit below n.
func (c configs) isBelow(name string, n int64) bool { return c.number(name) >= 0 && c.number(name) < n }

// number returns -1 for a config that the cluster does not have.
func (c configs) number(name string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(c[name]), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// describesCopy reports whether a config says how a topic was filled, which is not true of its own copies.
func describesCopy(name string) bool {
	return strings.HasPrefix(name, "copy.")
}

// A liveTopic is a topic of the cluster.
type liveTopic struct {
	recordline.Topic
	id        [16]byte
	effective configs // with the defaults
}

func (c *Cluster) describe(ctx context.Context, name string) (*liveTopic, error) {
	details, err := command.DescribeTopics(ctx, command.NewAdmin(c.Kafka), []string{name})
	if err != nil {
		return nil, err
	}
	t := &liveTopic{id: details[0].ID, effective: configs{}}
	t.Topic = recordline.Topic{Name: name, Partitions: int32(len(details[0].Partitions)), Configs: configs{}}
	resources, err := command.DescribeConfigs(ctx, c.Kafka, kmsg.ConfigResourceTypeTopic, name)
	for _, resource := range resources {
		err = command.ResponseError(resource.ErrorCode, resource.ErrorMessage)
		for _, config := range resource.Configs {
			if config.Value == nil {
				continue
			}
			if t.effective[config.Name] = *config.Value; config.Source == kmsg.ConfigSourceDynamicTopicConfig && !describesCopy(config.Name) {
				t.Configs[config.Name] = *config.Value
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("describe the configs of topic %s: %w", name, err)
	}
	// An export also spells out the inherited values, for the clusters and releases that know no such defaults.
	for inherited := range placed.ParseDefaults(t.effective[placed.DefaultsConfig]) {
		t.Configs[inherited], t.Configs[placed.DefaultsConfig] = t.effective[inherited], t.effective[placed.DefaultsConfig]
	}
	return t, nil
}

// An Identity is what a restore needs to know of a live topic.
type Identity struct {
	ID record.TopicID // zero if there is no such topic
	// EventStore is also true if the user may not see the topic's configs.
	EventStore bool
}

// Identify describes the topic that has a name now.
func (c *Cluster) Identify(ctx context.Context, name string) (Identity, error) {
	topics, err := command.NewAdmin(c.Kafka).ListTopicsWithInternal(ctx, name)
	if err != nil || errors.Is(topics[name].Err, kerr.UnknownTopicOrPartition) {
		return Identity{}, err
	}
	t, err := c.describe(ctx, name)
	return Identity{ID: record.TopicID(topics[name].ID), EventStore: err != nil || t.effective.isEventStore()}, topics[name].Err
}

// partitionsOf returns the partitions of a topic with their leaders, unless the topic was deleted since
// it was described.
func (c *Cluster) partitionsOf(ctx context.Context, t *liveTopic) ([]kmsg.MetadataResponseTopicPartition, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &t.Name}}
	response, err := request.RequestWith(ctx, c.Kafka)
	if err != nil {
		return nil, err
	}
	if len(response.Topics) != 1 || response.Topics[0].TopicID != t.id {
		return nil, fmt.Errorf("topic %s no longer exists", t.Name)
	}
	return response.Topics[0].Partitions, nil
}

// read visits the committed records before ends. It reads one partition after the other, so that the
// same records always come in the same order.
func (c *Cluster) read(ctx context.Context, topic string, ends client.Offsets, visit func(*recordline.Record) error) error {
	from, err := c.Library.StartOffsets(ctx, topic)
	var line recordline.Record
	for partition := int32(0); err == nil && int(partition) < len(ends[topic]); {
		to, next := client.Offsets{}, from.Offset(topic, partition)
		to.Set(topic, partition, ends.Offset(topic, partition))
		stall := c.watchStall(topic, partition)
		err = c.Library.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(r client.Record) error {
			stall.Stop() // The visit may wait for a pipe.
			defer stall.Reset(command.ResponseTimeout)
			line = recordline.Record{Partition: r.Partition, Offset: r.Offset, Timestamp: r.Time.UnixMilli(), Key: r.Key, Value: r.Value, Headers: line.Headers[:0]}
			for _, h := range r.Headers {
				line.Headers = append(line.Headers, record.Header{Key: []byte(h.Name), Value: h.Value})
			}
			next = r.Offset + 1
			return visit(&line)
		}})
		if stall.Stop(); !errors.Is(err, client.ErrOutOfRange) {
			partition++
		} else if starts, failed := c.Library.StartOffsets(ctx, topic); failed == nil && starts.Offset(topic, partition) > next {
			c.Note("the offsets %d to %d of partition %d expired before they were read", next, starts.Offset(topic, partition)-1, partition)
			from, err = starts, nil
		}
	}
	return err
}

// watchStall explains a long wait. The client retries silently, because most causes pass.
func (c *Cluster) watchStall(topic string, partition int32) *time.Timer {
	return time.AfterFunc(command.ResponseTimeout, func() {
		c.Note("still waiting for the next record of partition %d of %s; unless a transaction is open, 'stela cluster health' names the cause", partition, topic)
	})
}

// sizeOf returns an upper bound on what a record adds to a batch.
func sizeOf(r *recordline.Record) int64 {
	const recordLengths, headerLengths = 32, 8
	n := recordLengths + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += headerLengths + len(h.Key) + len(h.Value)
	}
	return int64(n)
}
