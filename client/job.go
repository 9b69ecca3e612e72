package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// The headers of a job, which the clients for Python and TypeScript use too.
const (
	jobIDHeader = "ce_id"
	dueHeader   = "deliver-at"
)

// JobTopic describes a topic whose records expire after the retention, once the queues that hold it back
// have settled them. A retention of 0 stands for the cluster's default, and a negative one for no limit.
func JobTopic(name string, partitions int32, retention time.Duration) Topic {
	topic := Topic{Name: name, Partitions: partitions, Configs: map[string]string{"cleanup.policy": "delete"}}
	if retention > 0 {
		topic.Configs["retention.ms"] = wholeMilliseconds(retention)
	} else if retention < 0 {
		topic.Configs["retention.ms"] = "-1"
	}
	return topic
}

// wholeMilliseconds formats a positive duration for a config, in which 0 would mean something else.
func wholeMilliseconds(d time.Duration) string {
	return strconv.FormatInt(max(d.Milliseconds(), 1), 10)
}

// A Job is a message for the queues of a topic.
type Job struct {
	Topic   string
	Key     []byte // nil for none
	Value   []byte
	Headers []Header
	// Delay is how long the job waits in queues with share.delays.enable, which new queues have. It must not
	// exceed the topic's retention.ms, so send later jobs to a separate topic.
	Delay time.Duration
	// ID is what the handler gets from Message.ID. The cluster stores a job again if you send it again,
	// and the handler can recognize it by this. Default: a random one.
	ID string
}

// Send stores a job as Produce does. It returns the job's id also with an error, for sending it again.
func (p *Producer) Send(ctx context.Context, job Job) (id string, err error) {
	r := &Record{Topic: job.Topic, Key: job.Key, Value: job.Value, Headers: slices.Clone(job.Headers)}
	_, hasID := r.Header(jobIDHeader)
	_, hasDue := r.Header(dueHeader)
	switch {
	case job.Delay < 0:
		return job.ID, fmt.Errorf("send to %s: the delay is %v; use 0 for none", job.Topic, job.Delay)
	case hasID, hasDue && job.Delay > 0: // With the headers of a received message, a new job would look like a resend.
		return job.ID, fmt.Errorf("send to %s: ID and Delay set the headers %s and %s; leave those out", job.Topic, jobIDHeader, dueHeader)
	}
	id = cmp.Or(job.ID, rand.Text())
	r.Headers = append(r.Headers, Header{jobIDHeader, []byte(id)})
	if job.Delay > 0 {
		r.Headers = append(r.Headers, DeliverAt(time.Now().Add(job.Delay)))
	}
	return id, p.Produce(ctx, r)
}

// ID returns the id of the job or event, which is the same in each delivery. For a record without the
// header ce_id, it returns TOPIC/PARTITION/OFFSET. Events of different streams can have the same id,
// and so can the outputs of a stream processor that copies headers.
func (m *Message) ID() string {
	if id, _ := m.LastHeader(jobIDHeader); len(id) > 0 {
		return string(id)
	}
	return fmt.Sprintf("%s/%d/%d", m.Topic, m.Partition, m.Offset)
}

// isEarly reports whether a message has arrived before it is due, by more than clocks usually differ.
func (m *Message) isEarly() bool {
	text, _ := m.LastHeader(dueHeader)
	if len(text) == 0 || len(text) > len("9999999999999") { // Longer values are not milliseconds.
		return false
	}
	due, err := strconv.ParseInt(string(text), 10, 64)
	return err == nil && time.Until(time.UnixMilli(due)) > time.Second
}
