package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// IsNotWaiting reports whether Cancel or RedriveOne has found no such message. That is also the result
// if the client had to repeat a request whose first attempt had succeeded.
func IsNotWaiting(err error) bool {
	rejection, ok := errors.AsType[*StatusError](err)
	return ok && rejection.Kind == "not-waiting"
}

// IsInFlight reports whether Cancel has failed because a worker has the message.
func IsInFlight(err error) bool {
	rejection, ok := errors.AsType[*StatusError](err)
	return ok && rejection.Kind == "in-flight"
}

// A ListedMessage is an unsettled message, or a dead letter that has not been redriven. Its record has
// no headers, and at most 200 bytes of the key and of the value.
type ListedMessage struct {
	Record

	State    string    // ready, delayed, blocked (by an earlier message of its key), in-flight, dying or dead
	Failures int       // deliveries that have failed
	Due      time.Time // zero unless it is in the future
	Error    string    // why the message of a dead letter was given up
}

// Peek lists up to limit (at most 100) messages in one of the queue's topics or in its dead-letter topic,
// without locking them. It begins at an offset of a partition, and goes on with the later partitions.
func (q *Queue) Peek(ctx context.Context, topic string, partition int32, offset int64, limit int) ([]ListedMessage, error) {
	var body struct {
		Messages []struct {
			wireRecord
			State, Error string
			Failures     int
			Due          time.Time
		}
	}
	target := fmt.Sprintf("%s/messages?partition=%d&offset=%d&limit=%d", q.topicPath(topic), partition, offset, limit)
	if _, err := q.client.callQueue(ctx, http.MethodGet, target, nil, &body); err != nil {
		return nil, fmt.Errorf("list messages of queue %s: %w", q.name, err)
	}
	messages := make([]ListedMessage, len(body.Messages))
	for i := range messages {
		m := &body.Messages[i]
		messages[i] = ListedMessage{m.record(topic), m.State, m.Failures, m.Due, m.Error}
	}
	return messages, nil
}

// Cancel settles a waiting message without delivering it, or a dying one without waiting for its dead letter.
// In the dead-letter topic, it keeps a letter from being redriven. The topic keeps the record, and other
// queues still deliver it.
func (q *Queue) Cancel(ctx context.Context, topic string, partition int32, offset int64) error {
	target := fmt.Sprintf("%s/messages/%d/%d", q.topicPath(topic), partition, offset)
	if _, err := q.client.callQueue(ctx, http.MethodDelete, target, nil, nil); err != nil {
		return fmt.Errorf("cancel %s/%d/%d in queue %s: %w", topic, partition, offset, q.name, err)
	}
	return nil
}

// RedriveOne is Redrive for the letter at an offset of the dead-letter topic.
func (q *Queue) RedriveOne(ctx context.Context, partition int32, offset int64) (result Redriven, err error) {
	err = q.call(ctx, "redrive", http.MethodPost, fmt.Sprintf("/redrive?partition=%d&offset=%d", partition, offset), nil, &result)
	return result, err
}
