package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ReaderConfig configures a Reader.
type ReaderConfig struct {
	// From has the topics, their partitions and the first offset to read of each.
	From Offsets
	// FetchBytes bounds the size of a fetch response, and so the memory for unread records. Default 4 MiB.
	FetchBytes int32
}

// A Reader reads the given partitions from the given offsets on, and waits for new records at the end. It has no
// consumer group and commits nothing. Poll returns an error for an offset that the log does not have, or no longer has,
// and never skips to another one.
type Reader struct{ kafka *kgo.Client }

// Reader opens a reader. The caller closes it.
func (c *Client) Reader(config ReaderConfig) (*Reader, error) { return c.reader(config) }

func (c *Client) reader(config ReaderConfig, options ...kgo.Opt) (*Reader, error) {
	partitions := map[string]map[int32]kgo.Offset{}
	for topic, offsets := range config.From {
		partitions[topic] = map[int32]kgo.Offset{}
		for partition, offset := range offsets {
			partitions[topic][int32(partition)] = kgo.NewOffset().At(offset)
		}
	}
	if len(partitions) == 0 {
		return nil, errors.New("a reader needs at least one topic")
	}
	k, err := c.kafka(append(options,
		kgo.ConsumePartitions(partitions), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchMaxBytes(fetchBytes(config.FetchBytes)), kgo.FetchMaxPartitionBytes(fetchBytes(config.FetchBytes)),
	)...)
	if err != nil {
		return nil, err
	}
	return &Reader{kafka: k}, nil
}

// Poll waits for records and returns at most limit of them (0: no limit), in order per partition.
func (r *Reader) Poll(ctx context.Context, limit int) ([]Record, error) {
	return poll(ctx, r.kafka, limit)
}

// Close closes the connections.
func (r *Reader) Close() { r.kafka.Close() }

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
	// To is where to stop, such as the result of EndOffsets.
	To Offsets
	// Visit is called once for each record from From up to but not including To, in order per partition. An error ends
	// the replay.
	Visit func(Record) error
	// Progress, if set, is called after each fetch, from the goroutine of Replay.
	Progress func(Progress)
}

// Replay reads topics between two sets of offsets and returns when all records were visited. An end that the log has
// not reached is an error.
func (c *Client) Replay(ctx context.Context, request ReplayRequest) error {
	from, at := Offsets{}, Offsets{}
	var done, total int64
	for topic, offsets := range request.To {
		for partition, end := range offsets {
			start := request.From.Offset(topic, int32(partition))
			from.Set(topic, int32(partition), start)
			at.Set(topic, int32(partition), start)
			total += max(0, end-start)
		}
	}
	report := func() {
		if request.Progress != nil {
			request.Progress(Progress{Done: done, Total: total, Cut: at})
		}
	}
	report()
	if total == 0 {
		return nil
	}
	ends, err := c.EndOffsets(ctx, slices.Sorted(maps.Keys(request.To))...)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	if !ends.Includes(request.To) {
		return fmt.Errorf("replay: the log ends at %s, before %s", ends, request.To)
	}
	reader, err := c.reader(ReaderConfig{From: from}, kgo.KeepControlRecords()) // the last offset may be the marker of a transaction
	if err != nil {
		return err
	}
	defer reader.Close()
	for done < total {
		fetches, err := pollFetches(ctx, reader.kafka, 0)
		if err != nil {
			return fmt.Errorf("replay: %w", err)
		}
		for r := range fetches.RecordsAll() {
			end := request.To.Offset(r.Topic, r.Partition)
			next := min(r.Offset+1, end)
			if r.Offset < end && !r.Attrs.IsControl() {
				if err := request.Visit(fromKafka(r)); err != nil {
					return fmt.Errorf("replay %s partition %d offset %d: %w", r.Topic, r.Partition, r.Offset, err)
				}
			}
			// Offsets without a record (retention, control records) count as read.
			done += max(0, next-at.Offset(r.Topic, r.Partition))
			at.Set(r.Topic, r.Partition, max(next, at.Offset(r.Topic, r.Partition)))
		}
		report()
	}
	return nil
}
