package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/fetchgap"
)

// Progress is the progress of a Replay.
type Progress struct {
	Done  int64   // offsets passed
	Total int64   // offsets to read in total
	Cut   Offsets // the next offset of each partition; valid only during the call
}

// ReplayRequest says what to replay.
type ReplayRequest struct {
	// From is where to start. Default: offset 0 of every partition, which is an error if retention has removed it;
	// StartOffsets returns the first ones that can be read.
	From Offsets
	// To is where to stop, such as the result of StableOffsets or EndOffsets.
	To Offsets
	// Visit is called once for each committed record from From up to but not including To, in order
	// per partition. An error ends the replay.
	Visit func(Record) error
	// Progress, if set, is called after each fetch, from the goroutine of Replay.
	Progress func(Progress)
}

// Replay reads topics between two sets of offsets and returns when all committed records were
// visited. An end that the log has not reached is an error.
//
// Records of aborted transactions are left out. Replay waits for the outcome of a transaction that
// is open before To, so the same offsets always give the same records. To stop before open
// transactions instead, take To from StableOffsets.
func (c *Client) Replay(ctx context.Context, request ReplayRequest) error {
	r := &replay{request: request, progress: Progress{Cut: Offsets{}}}
	partitions := map[string]map[int32]kgo.Offset{}
	for topic, offsets := range request.To {
		partitions[topic] = map[int32]kgo.Offset{}
		for partition, end := range offsets {
			start := request.From.Offset(topic, int32(partition))
			r.progress.Cut.Set(topic, int32(partition), start)
			if start < end {
				r.progress.Total += end - start
				partitions[topic][int32(partition)] = kgo.NewOffset().At(start)
			}
		}
	}
	r.report()
	if r.progress.Total == 0 {
		return nil
	}
	ends, err := c.EndOffsets(ctx, slices.Sorted(maps.Keys(request.To))...)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	if !ends.Includes(request.To) {
		return fmt.Errorf("replay: the log ends at %s, before %s", ends, request.To)
	}
	reader, err := c.reader(partitions, 0, isolation(true), kgo.FetchMaxWait(fetchgap.Idle),
		kgo.KeepControlRecords()) // the last offset may be the marker of a transaction
	if err != nil {
		return err
	}
	defer reader.Close()
	for r.progress.Done < r.progress.Total {
		if err := r.poll(ctx, reader.kafka); err != nil {
			return err
		}
		r.report()
	}
	return nil
}

// A replay is the state of one call of Replay.
type replay struct {
	request  ReplayRequest
	progress Progress
}

func (r *replay) report() {
	if r.request.Progress != nil {
		r.request.Progress(r.progress)
	}
}

// advance moves a partition's position forward. Offsets without a record count as read.
func (r *replay) advance(topic string, partition int32, next int64) {
	next = min(next, r.request.To.Offset(topic, partition))
	if at := r.progress.Cut.Offset(topic, partition); next > at {
		r.progress.Done += next - at
		r.progress.Cut.Set(topic, partition, next)
	}
}

// poll visits the records of one poll.
func (r *replay) poll(ctx context.Context, k *kgo.Client) error {
	polling, cancel := context.WithTimeout(ctx, fetchgap.Idle)
	defer cancel()
	fetches, err := pollFetches(polling, k, 0)
	if err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
		return fmt.Errorf("replay stopped at %s: %w", r.progress.Cut, err)
	}
	for record := range fetches.RecordsAll() {
		end := r.request.To.Offset(record.Topic, record.Partition)
		if record.Offset < end && !record.Attrs.IsControl() {
			if err := r.request.Visit(fromKafka(record)); err != nil {
				return fmt.Errorf("replay %s partition %d offset %d: %w", record.Topic, record.Partition, record.Offset, err)
			}
		}
		if record.Offset >= end { // New records of a finished partition must not keep the reader busy.
			k.PauseFetchPartitions(map[string][]int32{record.Topic: {record.Partition}})
		}
		r.advance(record.Topic, record.Partition, record.Offset+1)
	}
	if err != nil { // No record came in time.
		r.skipGaps(ctx, k)
	}
	return nil
}

// skipGaps advances the partitions whose next offsets hold only aborted records.
func (r *replay) skipGaps(ctx context.Context, k *kgo.Client) {
	for topic, offsets := range r.request.To {
		for partition, end := range offsets {
			if at := r.progress.Cut.Offset(topic, int32(partition)); at < end {
				r.advance(topic, int32(partition), fetchgap.End(ctx, k, topic, int32(partition), at, end))
			}
		}
	}
}
