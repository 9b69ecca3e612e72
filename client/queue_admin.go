package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// IsUnknownQueue reports whether err says that there is no such queue, or that it lacks the topic.
func IsUnknownQueue(err error) bool {
	rejection, ok := errors.AsType[*StatusError](err)
	return ok && rejection.Kind == unknownGroup
}

// QueueConfig describes a queue to Declare. What it leaves out stays as it is. By default a new queue
// backs off for a second, obeys delays, skips aborted transactions, holds back retention, and keeps failed
// messages in the topic "dlq." plus its name. If the user may not create such a queue, the error names the ACLs to add.
type QueueConfig struct {
	Topics []string // which must exist
	// From is where the queue starts in the topics that are new to it: "earliest", "latest", a time of
	// RFC 3339, or an age as in "by_duration:PT1H". Default: its share.auto.offset.reset if that is
	// set, otherwise "earliest".
	From string
	// Restart applies that start even if a deleted queue of this name has left a position, at which
	// the queue would otherwise continue. A worker that sets it may skip or repeat jobs.
	Restart bool
	// Configs are set, for example "share.retry.backoff.ms": "1000". Unset are removed.
	Configs map[string]string
	Unset   []string
	// DeadLetters names the topic that gets each message that is rejected or reaches the delivery limit,
	// or is NoDeadLetters. The cluster creates the topic if necessary, with unlimited retention. By
	// default its name must begin with "dlq.". Letters have copies, unless those were turned off or the
	// topic is an event store.
	DeadLetters string
}

// NoDeadLetters stands for the dead-letter topic of a queue that only counts the messages that it gives up.
const NoDeadLetters = "(none)"

const keyDeadLetterTopic = "errors.deadletterqueue.topic.name"

// A declaration is the body of the request of Declare.
type declaration struct {
	Topics      []string       `json:"topics"`
	From        string         `json:"from"`
	Restart     bool           `json:"restart,omitempty"`
	Configs     map[string]any `json:"configs"`
	DeadLetters string         `json:"deadLetters,omitempty"`
}

// Declare creates the queue, or adds topics and configs to it. It returns warnings about configs that
// have no effect or can cost messages.
func (q *Queue) Declare(ctx context.Context, config QueueConfig) (warnings []string, err error) {
	request := declaration{config.Topics, config.From, config.Restart, map[string]any{}, config.DeadLetters}
	if config.DeadLetters == NoDeadLetters {
		request.DeadLetters, request.Configs[keyDeadLetterTopic] = "", ""
	}
	for name, value := range config.Configs {
		request.Configs[name] = value
	}
	for _, name := range config.Unset {
		request.Configs[name] = nil
	}
	var body struct{ Warnings []string }
	err = q.call(ctx, "declare", http.MethodPut, "", request, &body)
	return body.Warnings, err
}

// QueueCounts are the numbers of a queue, or of one of its partitions.
type QueueCounts struct {
	Backlog     int64  `json:"backlog"` // not settled, including the next three
	InFlight    int64  `json:"inFlight"`
	Delayed     int64  `json:"delayed"` // waiting for their due time or their next retry
	Dying       int64  `json:"dying"`   // given up, but their dead letters are not stored yet
	OldestAgeMs int64  `json:"oldestAgeMs"`
	Accepted    int64  `json:"accepted"` // since the queue was created or reset, like the next six
	Retried     int64  `json:"retried"`
	Failed      int64  `json:"failed"`  // rejected, or over the delivery limit
	Expired     int64  `json:"expired"` // removed by retention before they were settled
	Removed     int64  `json:"removed"` // by compaction or erasure, before they were settled
	Cancelled   int64  `json:"cancelled"`
	Skipped     int64  `json:"skipped"`           // for their event type
	Problem     string `json:"problem,omitempty"` // why dead letters cannot be stored

	// DelayedIncomplete says that Delayed may be too low, because the cluster has not searched the whole backlog.
	DelayedIncomplete bool `json:"delayedIncomplete,omitempty"`
}

// A QueueStatus describes a queue, as far as the client may describe its topics.
type QueueStatus struct {
	Name   string   `json:"name"`
	Topics []string `json:"topics"`
	QueueCounts
	DeadLetterTopic string `json:"deadLetterTopic,omitempty"`
	DeadLetters     int64  `json:"deadLetters"` // that no redrive has looked at

	// Only Describe returns these.
	Partitions []QueuePartition `json:"partitions,omitempty"`
	Members    []QueueMember    `json:"members,omitempty"`
	Configs    []QueueSetting   `json:"configs,omitempty"`
}

// A QueuePartition is the state of a queue in one partition.
type QueuePartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // the first that is not settled
	QueueCounts
}

// A QueueMember is a Kafka client that consumes a queue. Workers of this package are not members.
type QueueMember struct {
	ID       string `json:"id"`
	ClientID string `json:"clientId"`
	Host     string `json:"host"`
}

// A QueueSetting is the value of one of a queue's configs.
type QueueSetting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Default bool   `json:"default"`
}

// Queues returns all queues that the client may describe, sorted by name.
func (c *Client) Queues(ctx context.Context) ([]QueueStatus, error) {
	var body struct{ Queues []QueueStatus }
	if _, err := c.callQueue(ctx, http.MethodGet, "/v1/queues", nil, &body); err != nil {
		return nil, fmt.Errorf("list queues: %w", err)
	}
	return body.Queues, nil
}

// Describe returns the state of the queue.
func (q *Queue) Describe(ctx context.Context) (status QueueStatus, err error) {
	err = q.call(ctx, "describe", http.MethodGet, "", nil, &status)
	return status, err
}

// probeKey marks the context of a request that expects an unknown queue. It asks each node, but does not wait.
type probeKey struct{}

// Exists reports whether a node knows the queue. Unlike Describe, it does not wait for a queue that is being created.
func (q *Queue) Exists(ctx context.Context) (bool, error) {
	_, err := q.Describe(context.WithValue(ctx, probeKey{}, true))
	if IsUnknownQueue(err) {
		return false, nil
	}
	return err == nil, err
}

// Reset makes the queue forget its deliveries in a topic, and start again as QueueConfig.From says.
func (q *Queue) Reset(ctx context.Context, topic, from string) error {
	return q.call(ctx, "reset", http.MethodPost, "/reset", map[string]string{"topic": topic, "from": from}, nil)
}

// Delete deletes the queue with its configs. Its topics stay. If it is declared again, it continues where it was.
func (q *Queue) Delete(ctx context.Context) error {
	return q.call(ctx, "delete", http.MethodDelete, "", nil, nil)
}

// Redriven counts the dead letters of a Redrive.
type Redriven struct {
	Returned  int `json:"returned"`  // Their records will be delivered again.
	Skipped   int `json:"skipped"`   // They belong to another queue, or repeat an earlier letter.
	Lost      int `json:"lost"`      // The queue no longer has the record, and no copy can replace it.
	Postponed int `json:"postponed"` // They cannot return now, so the next redrive takes them.

	// Problem says why letters are postponed, unless the queue only lacks room for them.
	Problem string `json:"problem,omitempty"`
}

// Redrive returns the next dead letters to the queue, at most limit (up to 1000). It may take fewer
// although there are more; all counts but Postponed are 0 once no further letter can return.
func (q *Queue) Redrive(ctx context.Context, limit int) (result Redriven, err error) {
	err = q.call(ctx, "redrive", http.MethodPost, fmt.Sprintf("/redrive?limit=%d", limit), nil, &result)
	return result, err
}

func (q *Queue) call(ctx context.Context, action, method, suffix string, request, response any) error {
	if _, err := q.client.callQueue(ctx, method, q.path()+suffix, request, response); err != nil {
		return fmt.Errorf("%s queue %s: %w", action, q.name, err)
	}
	return nil
}
