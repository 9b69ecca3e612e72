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

// A Confirmation is the result of ConfirmRestore.
type Confirmation struct {
	Events      int64 // of the service's topic
	SettledLoss bool
}

// ConfirmRestore records the length of a service's restored topic, if the service waits for that, and
// settles the loss of inputs that its instances report.
func ConfirmRestore(ctx context.Context, log *client.Client, service, topic, checkpointTopic string) (c Confirmation, err error) {
	shared := NewLog()
	if _, err := shared.Load(ctx, log, checkpointTopic); err != nil {
		return c, err
	}
	if own, _ := shared.Length(""); own != "" && own != topic {
		return c, fmt.Errorf("%s appends to topic %s, not to %s", service, own, topic)
	}
	ids, err := log.TopicIDs(ctx, topic)
	if err != nil {
		return c, err
	}
	if ids[topic] == "" {
		return c, fmt.Errorf("topic %s does not exist: run 'stela topic restore %[1]s --as %[1]s --from BACKUP' first", topic)
	}
	end, err := log.EndOffsets(ctx, topic)
	if err != nil {
		return c, err
	}
	c.Events = end.Events()
	length := Entry{Length: &TopicLength{Topic: topic, ID: ids[topic], Events: c.Events}}
	unconfirmed, err := shared.CompareTopic(*length.Length, checkpointTopic)
	if unconfirmed {
		err = write(ctx, log, checkpointTopic, length)
	}
	if settlement, isNeeded := shared.settlement(); isNeeded && err == nil {
		c.SettledLoss, err = true, write(ctx, log, checkpointTopic, settlement)
	}
	return c, err
}

func write(ctx context.Context, log *client.Client, topic string, entry Entry) error {
	record, err := entry.Record(topic)
	if err != nil {
		return err
	}
	producer, err := log.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer producer.Close()
	return producer.Produce(ctx, record)
}
