package checkpoints

import (
	"context"
	"fmt"
	"regexp"

	"github.com/stela-db/stela/client"
)

var notInTopicName = regexp.MustCompile(`[^a-zA-Z0-9._-]`)

// TopicOf returns the default name of a service's checkpoint topic.
func TopicOf(service string) string {
	return notInTopicName.ReplaceAllString(service, "-") + "-checkpoints"
}

// Load applies all records of a checkpoint topic, and returns the end that it has reached.
func (l *Log) Load(ctx context.Context, log *client.Client, topic string) (end client.Offsets, err error) {
	request := client.ReplayRequest{Visit: func(r client.Record) error { l.Apply(&r); return nil }}
	if request.From, err = log.StartOffsets(ctx, topic); err != nil {
		return nil, err
	}
	if request.To, err = log.EndOffsets(ctx, topic); err != nil {
		return nil, err
	}
	return request.To, log.Replay(ctx, request)
}

// ConfirmRestore records the length of a service's restored topic, if the service waits for that, and returns the length.
func ConfirmRestore(ctx context.Context, log *client.Client, service, topic, checkpointTopic string) (events int64, err error) {
	shared := NewLog()
	if _, err := shared.Load(ctx, log, checkpointTopic); err != nil {
		return 0, err
	}
	if own, _ := shared.Length(""); own != "" && own != topic {
		return 0, fmt.Errorf("%s appends to topic %s, not to %s", service, own, topic)
	}
	ids, err := log.TopicIDs(ctx, topic)
	if err != nil {
		return 0, err
	}
	if ids[topic] == "" {
		return 0, fmt.Errorf("topic %s does not exist: run 'stela topic restore %[1]s --as %[1]s --from BACKUP' first", topic)
	}
	end, err := log.EndOffsets(ctx, topic)
	if err != nil {
		return 0, err
	}
	entry := Entry{Length: &TopicLength{Topic: topic, ID: ids[topic], Events: end.Events()}}
	if unconfirmed, err := shared.CompareTopic(*entry.Length, checkpointTopic); !unconfirmed {
		return end.Events(), err
	}
	record, err := entry.Record(checkpointTopic)
	if err != nil {
		return 0, err
	}
	producer, err := log.Producer(client.ProducerConfig{})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	return end.Events(), producer.Produce(ctx, record)
}
