package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/retry"
	"github.com/stela-db/stela/log/record"
)

const (
	maxBatchBytes    = 512 << 10
	maxBufferedBytes = 32 << 20
	// retryTime outlasts the restart of a node.
	retryTime = time.Minute
	// quietRetryTime outlasts an election, which is not worth a note.
	quietRetryTime = 3 * time.Second
)

var errOtherWriter = errors.New("another client writes to the topic")

// A writer sends one batch at a time, so each partition always has a prefix of its records. It builds the
// batches itself, because franz-go can neither mark them as copies nor write every timestamp.
type writer struct {
	*job
	batches    map[int32]*record.Builder
	batchBytes int64
	buffered   int     // the bytes of batches
	sent       []int64 // by partition: the records that were acknowledged
	leaders    map[int32]int32
	producer   *kmsg.InitProducerIDResponse // makes a retry safe; nil before the first batch
}

func (j *job) newWriter() *writer {
	// The node may compress a batch, which makes random bytes longer.
	limit := min(maxBatchBytes, j.target.effective.number("max.message.bytes")*3/4)
	return &writer{job: j, batches: map[int32]*record.Builder{}, batchBytes: limit, sent: make([]int64, len(j.ends))}
}

func (w *writer) add(ctx context.Context, partition int32, r *recordline.Record) error {
	if b := w.batches[partition]; b != nil && int64(b.Bytes())+sizeOf(r) > w.batchBytes {
		if err := w.flush(ctx, partition); err != nil {
			return err
		}
	}
	b, at := w.batches[partition], r.Timestamp
	if b == nil {
		b = record.NewBuilder()
		w.batches[partition] = b
	} else {
		w.buffered -= b.Bytes()
	}
	if r.Untimed {
		at = time.Now().UnixMilli()
	}
	b.Add(at, r.Key, r.Value, r.Headers)
	if w.buffered += b.Bytes(); w.buffered > maxBufferedBytes {
		return w.flushAll(ctx)
	}
	return nil
}

func (w *writer) flushAll(ctx context.Context) error {
	for partition := range w.batches {
		if err := w.flush(ctx, partition); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) flush(ctx context.Context, partition int32) error {
	b, retried := w.batches[partition], w.watchRetries()
	err := Retry(ctx, func(ctx context.Context) (final bool, err error) {
		if err = w.connect(ctx); err == nil {
			err = w.send(ctx, partition, b)
		}
		if err != nil {
			w.leaders = nil
			retried(err)
		}
		rejection, rejected := errors.AsType[*kerr.Error](err)
		return rejected && !rejection.Retriable || errors.Is(err, errOtherWriter), err
	})
	if err != nil {
		return fmt.Errorf("write to partition %d: %w", partition, err)
	}
	w.sent[partition] += int64(b.Count())
	w.buffered -= b.Bytes()
	delete(w.batches, partition)
	return nil
}

// watchRetries returns a function for the errors of one write. It names the cause once if they last.
func (c *Cluster) watchRetries() func(error) {
	started, noted := time.Now(), false
	return func(err error) {
		if !noted && time.Since(started) >= quietRetryTime {
			noted = true
			c.Note("still trying to write: %v", err)
		}
	}
}

// Retry repeats a request until it succeeds, its error is final, or a node has had time to restart.
func Retry(ctx context.Context, request func(context.Context) (final bool, err error)) error {
	err := retry.For(ctx, retryTime, 100*time.Millisecond, func() (bool, error) {
		attempt, cancel := context.WithTimeout(ctx, 2*command.ResponseTimeout)
		defer cancel()
		return request(attempt)
	})
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// connect gets the producer id and the leaders, unless they are known.
func (w *writer) connect(ctx context.Context) error {
	if w.producer == nil {
		response, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, w.Kafka)
		if err != nil {
			return err
		}
		if response.ErrorCode == kerr.ClusterAuthorizationFailed.Code { // Write on any topic allows a producer id.
			return fmt.Errorf("an import needs Write on topic %s: %w", w.Topic, kerr.TopicAuthorizationFailed)
		}
		if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
			return err
		}
		w.producer = response
	}
	if w.leaders != nil {
		return nil
	}
	partitions, err := w.partitionsOf(ctx, w.target)
	w.leaders = map[int32]int32{}
	for _, p := range partitions {
		w.leaders[p.Partition] = p.Leader
	}
	return err
}

func (w *writer) send(ctx context.Context, partition int32, b *record.Builder) error {
	leader, known := w.leaders[partition]
	if !known || leader < 0 {
		return kerr.LeaderNotAvailable
	}
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = w.producer.ProducerID, w.producer.ProducerEpoch, int32(w.sent[partition]&math.MaxInt32)
	expected := w.ends[partition] + w.sent[partition]
	if b.Copy = new(record.Offset(expected)); w.Append {
		*b.Copy = record.Anywhere
	}
	batch, err := b.AppendBatch(nil, nil)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis = -1, int32(command.ResponseTimeout.Milliseconds())
	request.Topics = []kmsg.ProduceRequestTopic{{
		Topic: w.Topic, TopicID: w.target.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
	}}
	response, err := request.RequestWith(ctx, w.Kafka.Broker(int(leader)))
	if err != nil || len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return cmp.Or(err, errors.New("the response lacks the partition"))
	}
	result := response.Topics[0].Partitions[0]
	err = command.ResponseError(result.ErrorCode, result.ErrorMessage)
	// The protocol has no code for a conflict.
	if err != nil && strings.Contains(err.Error(), apierr.ErrVersionConflict.Error()) || err == nil && !w.Append && result.BaseOffset > expected {
		return errOtherWriter
	}
	return err
}
