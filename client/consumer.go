package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/spans"
)

// ConsumerConfig configures a member of a consumer group.
type ConsumerConfig struct {
	// Group is the consumer group's name; its members share the topics' partitions.
	Group string
	// Topics are read by all members.
	Topics []string
	// FromEnd starts a group without committed offsets at the end instead of the start.
	FromEnd bool
	// InstanceID makes the member static: a restart within SessionTimeout moves no partition.
	InstanceID string
	// SessionTimeout is the time after which an unresponsive member loses its partitions. Default 45 s.
	SessionTimeout time.Duration
	// FetchBytes bounds the size of a fetch response, and so the memory for unread records. Default 4 MiB.
	FetchBytes int32
	// ReadCommitted leaves out the records of aborted transactions, and waits for open ones to end.
	ReadCommitted bool
}

// A Consumer is one member of a consumer group. It commits only with Commit.
type Consumer struct {
	client *Client
	kafka  *kgo.Client
	group  string
	unread atomic.Pointer[[]Record] // arrived together with ErrLostHistory, and are returned after it
}

// Consumer joins a group. Close leaves it.
func (c *Client) Consumer(config ConsumerConfig) (*Consumer, error) {
	if config.Group == "" || len(config.Topics) == 0 {
		return nil, errors.New("a consumer needs a group and at least one topic")
	}
	start := kgo.NewOffset().AtStart()
	if config.FromEnd {
		start = kgo.NewOffset().AtEnd()
	}
	options := []kgo.Opt{
		kgo.ConsumerGroup(config.Group), kgo.ConsumeTopics(config.Topics...), kgo.ConsumeResetOffset(start),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.FetchMaxBytes(fetchBytes(config.FetchBytes)),
		isolation(config.ReadCommitted),
	}
	if config.InstanceID != "" {
		options = append(options, kgo.InstanceID(config.InstanceID))
	}
	if config.SessionTimeout > 0 {
		options = append(options, kgo.SessionTimeout(config.SessionTimeout))
	}
	k, err := c.kafka(options...)
	if err != nil {
		return nil, err
	}
	return &Consumer{client: c, kafka: k, group: config.Group}, nil
}

// Poll waits for records and returns at most limit of them (0: no limit). The partitions remain assigned to this member
// until the next Poll, so that all returned records can be committed. A member that does not poll blocks rebalances of
// its group. After an error that wraps ErrLostHistory, the next call continues where the histories part.
func (c *Consumer) Poll(ctx context.Context, limit int) ([]Record, error) {
	if unread := c.unread.Swap(nil); unread != nil {
		return *unread, nil
	}
	c.kafka.AllowRebalance()
	records, err := poll(ctx, c.kafka, limit)
	if err != nil && len(records) > 0 {
		c.unread.Store(new(records))
		return nil, err
	}
	// The span leaves out the wait, which says only how long nobody has written.
	if len(records) > 0 && c.client.tracer.On(ctx) {
		c.startSpan(ctx, spans.Poll, records).End()
	}
	return records, err
}

// Commit commits the offsets after the given records.
func (c *Consumer) Commit(ctx context.Context, records ...Record) (err error) {
	if len(records) > 0 && c.client.tracer.On(ctx) {
		span := c.startSpan(ctx, spans.Commit, records)
		defer func() { spans.End(span, err) }()
	}
	last := make([]*kgo.Record, 0, len(records))
	for i := range records {
		r := &records[i]
		last = append(last, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, LeaderEpoch: r.LeaderEpoch})
	}
	if err := c.kafka.CommitRecords(ctx, last...); err != nil {
		return fmt.Errorf("commit %d records: %w", len(records), err)
	}
	return nil
}

// Close leaves the group and closes the connections.
func (c *Consumer) Close() { c.kafka.CloseAllowingRebalance() }

func isolation(committed bool) kgo.Opt {
	if committed {
		return kgo.FetchIsolationLevel(kgo.ReadCommitted())
	}
	return kgo.FetchIsolationLevel(kgo.ReadUncommitted())
}

func fetchBytes(configured int32) int32 {
	if configured <= 0 {
		return 4 << 20
	}
	return configured
}

// poll returns the records of one poll of k. Only ErrLostHistory can come together with records.
func poll(ctx context.Context, k *kgo.Client, limit int) ([]Record, error) {
	fetches, err := pollFetches(ctx, k, limit)
	if err != nil {
		return nil, err
	}
	records := make([]Record, 0, fetches.NumRecords())
	fetches.EachRecord(func(r *kgo.Record) { records = append(records, fromKafka(r)) })
	return records, findLoss(fetches)
}

// findLoss returns an error if a partition has lost records that were read. franz-go reports that once.
func findLoss(fetches kgo.Fetches) (lost error) {
	fetches.EachError(func(topic string, partition int32, err error) {
		if _, ok := errors.AsType[*kgo.ErrDataLoss](err); ok {
			lost = markedError{fmt.Errorf("fetch %s partition %d: %w: %w", topic, partition, ErrLostHistory, err), ErrOutOfRange}
		}
	})
	return lost
}

// pollFetches polls k once. franz-go retries temporary errors and returns the others.
func pollFetches(ctx context.Context, k *kgo.Client, limit int) (kgo.Fetches, error) {
	fetches := k.PollRecords(ctx, limit)
	if fetches.IsClientClosed() {
		return nil, ErrClosed
	}
	if err := ctx.Err(); err != nil && fetches.NumRecords() == 0 {
		return nil, fmt.Errorf("wait for records: %w", err)
	}
	var first error
	fetches.EachError(func(topic string, partition int32, err error) {
		if first == nil && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
			if errors.Is(err, kerr.OffsetOutOfRange) {
				err = fmt.Errorf("%w: %w", ErrOutOfRange, err)
			}
			first = fmt.Errorf("fetch %s partition %d: %w", topic, partition, err)
		}
	})
	if first != nil && fetches.NumRecords() == 0 {
		return nil, cmp.Or(findLoss(fetches), first)
	}
	return fetches, nil
}
