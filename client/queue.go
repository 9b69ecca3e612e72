package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// DeliverAt returns the header that delays a record until a time, in queues with share.delays.enable.
func DeliverAt(at time.Time) Header {
	return Header{Name: dueHeader, Value: strconv.AppendInt(nil, at.Add(time.Millisecond-1).UnixMilli(), 10)}
}

// A Queue hands the records of topics to workers, each record to one of them at a time. To send a
// message, use Producer.Send or produce any record. Its methods use the HTTP API.
type Queue struct {
	client *Client
	name   string
}

// Queue returns a handle of a queue, which need not exist yet.
func (c *Client) Queue(name string) *Queue { return &Queue{client: c, name: name} }

// A Message is a record that a worker has locked.
type Message struct {
	Record

	Deliveries int           // including this one; it may exceed the limit if the queue has repeated an attempt
	Lock       time.Duration // how long it stays locked unless it is renewed
	Receipt    string
	// Alone marks an attempt of a message that may have crashed a worker. If other messages
	// are processed beside it, they may fail with it.
	Alone bool
	// Transaction is "committed", "open" or "aborted" for a record that was written in one. Only a queue with
	// share.isolation.level=read_uncommitted delivers the last two kinds.
	Transaction string

	spare bool // Although it is alone, the queue forgives a lost lock that was renewed or taken by a busy worker.
}

// Receive locks up to limit (at most 1000) messages of one of the queue's topics. It waits up to the
// given whole seconds (at most 8) for the first one. Most programs use Work instead.
func (q *Queue) Receive(ctx context.Context, topic string, limit int, wait time.Duration) ([]Message, error) {
	return q.receive(ctx, topic, limit, wait, false)
}

// receive also tells the queue whether the worker runs other jobs.
func (q *Queue) receive(ctx context.Context, topic string, limit int, wait time.Duration, busy bool) ([]Message, error) {
	var body struct {
		Messages []struct {
			wireRecord
			Receipt      string
			Deliveries   int
			Alone, Spare bool
			Transaction  string
		}
		LockMs int64
	}
	target := fmt.Sprintf("%s/receive?limit=%d&wait=%d", q.topicPath(topic), limit, (wait+time.Second-1)/time.Second)
	if _, err := q.client.callQueue(ctx, http.MethodPost, target, nil, &body, [2]string{"Worker-Busy", strconv.FormatBool(busy)}); err != nil {
		return nil, fmt.Errorf("receive from queue %s: %w", q.name, err)
	}
	messages := make([]Message, len(body.Messages))
	for i := range messages {
		m := &body.Messages[i]
		messages[i] = Message{m.record(topic), m.Deliveries, time.Duration(body.LockMs) * time.Millisecond, m.Receipt, m.Alone, m.Transaction, m.Spare}
	}
	return messages, nil
}

// A wireRecord is a record in the JSON of the HTTP API.
type wireRecord struct {
	Partition              int32
	Offset                 int64
	Time                   time.Time
	Key, Value             *string
	KeyBase64, ValueBase64 []byte
	Headers                []struct {
		Name, Value             *string
		NameBase64, ValueBase64 []byte
	}
}

func (w *wireRecord) record(topic string) Record {
	either := func(text *string, binary []byte) []byte {
		if text != nil {
			return append([]byte{}, *text...)
		}
		return binary
	}
	r := Record{Topic: topic, Partition: w.Partition, Offset: w.Offset, LeaderEpoch: -1, Time: w.Time, Key: either(w.Key, w.KeyBase64), Value: either(w.Value, w.ValueBase64)}
	for _, h := range w.Headers {
		r.Headers = append(r.Headers, Header{string(either(h.Name, h.NameBase64)), either(h.Value, h.ValueBase64)})
	}
	return r
}

// Outcomes are the receipts of up to 1000 messages, by what is to happen to them.
type Outcomes struct {
	Accept  []string `json:"accept,omitempty"`  // The work is done.
	Release []string `json:"release,omitempty"` // It failed, and is to be tried again.
	Reject  []string `json:"reject,omitempty"`  // It can never succeed.
	Renew   []string `json:"renew,omitempty"`   // It goes on.
	Return  []string `json:"return,omitempty"`  // It was not tried, so the delivery does not count.

	// Errors says why messages in Release or Reject failed, by receipt. A dead letter has the error of its last delivery.
	// For a message in Return, it reports a crash that the message may have caused, and the queue then delivers it alone.
	Errors map[string]string `json:"errors,omitempty"`
	// RetryAfter says when to deliver messages in Release or Return again, by receipt. It replaces the queue's back-off.
	RetryAfter map[string]time.Duration `json:"-"`
}

// Acknowledge applies outcomes to messages of a topic. Without an error, all are synced on a majority
// of the nodes, except those that it returns: their locks had ended, or a retry found them applied.
func (q *Queue) Acknowledge(ctx context.Context, topic string, outcomes Outcomes) (stale []string, err error) {
	stale, _, err = q.acknowledge(ctx, topic, outcomes)
	return stale, err
}

// acknowledge also returns how long the renewed locks last.
func (q *Queue) acknowledge(ctx context.Context, topic string, outcomes Outcomes) (stale []string, lock time.Duration, err error) {
	var body struct {
		Stale  []string
		LockMs int64
	}
	request := struct {
		Outcomes
		Delays map[string]string `json:"retryAfter,omitempty"`
	}{outcomes, map[string]string{}}
	for receipt, delay := range outcomes.RetryAfter {
		request.Delays[receipt] = delay.String()
	}
	got, err := q.client.callQueue(ctx, http.MethodPost, q.topicPath(topic)+"/acknowledge", request, &body)
	if rejection, ok := errors.AsType[*StatusError](err); ok && rejection.Kind == "stale-receipt" {
		err = json.Unmarshal(got.body, &body)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("acknowledge in queue %s: %w", q.name, err)
	}
	return body.Stale, time.Duration(body.LockMs) * time.Millisecond, nil
}

func (q *Queue) path() string { return "/v1/queues/" + url.PathEscape(q.name) }

func (q *Queue) topicPath(topic string) string {
	return "/v1/topics/" + url.PathEscape(topic) + "/queues/" + url.PathEscape(q.name)
}

// callQueue sends JSON to a node that knows queues, and decodes a successful response. Either may be nil.
func (c *Client) callQueue(ctx context.Context, method, target string, request, response any, headers ...[2]string) (got httpResponse, err error) {
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return got, err
		}
	}
	err = c.onCapableNode(ctx, 0, func(address string, _ func()) (err error) {
		got, err = c.sendToCluster(ctx, address, func(ctx context.Context, base string) (*http.Request, error) {
			r, err := http.NewRequestWithContext(ctx, method, base+target, bytes.NewReader(body))
			if err == nil && body != nil {
				r.Header.Set("Content-Type", "application/json")
			}
			for i := 0; err == nil && i < len(headers); i++ {
				r.Header.Set(headers[i][0], headers[i][1])
			}
			return r, err
		})
		if err == nil && got.status >= http.StatusMultipleChoices {
			err = got.eventsError()
		}
		return err
	})
	if err == nil && response != nil {
		err = json.Unmarshal(got.body, response)
	}
	return got, err
}
