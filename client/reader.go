package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// readerWait is how long a fetch waits for records. franz-go may send its first fetch before it has added all partitions,
// and the others then wait that long too, so its default of five seconds is too much.
const readerWait = time.Second

// ReaderConfig configures a Reader.
type ReaderConfig struct {
	// From has the topics, their partitions and the first offset to read of each.
	From Offsets
	// FetchBytes bounds the size of a fetch response, and so the memory for unread records. Default 4 MiB.
	FetchBytes int32
	// ReadCommitted leaves out the records of aborted transactions, and waits for open ones to end.
	ReadCommitted bool
	// Markers also returns the markers that end transactions, with Record.Marker set. A marker has
	// an offset, so a reader needs it to see that it has reached the end of a partition.
	Markers bool
	// Except has partitions of From that are not read, by topic.
	Except map[string][]int32
}

// A Reader reads the given partitions from the given offsets on, and waits for new records at the end. It has no
// consumer group and commits nothing. Poll returns an error for an offset that the log does not have, or no longer has,
// and never skips to another one.
type Reader struct {
	kafka *kgo.Client
	lost  atomic.Pointer[error] // wraps ErrLostHistory, and ends the reader for good
}

// Reader opens a reader. The caller closes it.
func (c *Client) Reader(config ReaderConfig) (*Reader, error) {
	partitions := map[string]map[int32]kgo.Offset{}
	for topic, offsets := range config.From {
		partitions[topic] = map[int32]kgo.Offset{}
		for partition, offset := range offsets {
			partitions[topic][int32(partition)] = kgo.NewOffset().At(offset)
		}
		for _, partition := range config.Except[topic] {
			if delete(partitions[topic], partition); len(partitions[topic]) == 0 {
				delete(partitions, topic)
			}
		}
	}
	if len(partitions) == 0 {
		return nil, errors.New("a reader needs at least one topic")
	}
	options := []kgo.Opt{isolation(config.ReadCommitted)}
	if config.Markers {
		options = append(options, kgo.KeepControlRecords())
	}
	return c.reader(partitions, config.FetchBytes, options...)
}

func (c *Client) reader(partitions map[string]map[int32]kgo.Offset, maxBytes int32, options ...kgo.Opt) (*Reader, error) {
	k, err := c.kafka(append(options,
		kgo.ConsumePartitions(partitions), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxWait(readerWait),
		kgo.FetchMaxBytes(fetchBytes(maxBytes)), kgo.FetchMaxPartitionBytes(fetchBytes(maxBytes)),
	)...)
	if err != nil {
		return nil, err
	}
	return &Reader{kafka: k}, nil
}

// Poll waits for records and returns at most limit of them (0: no limit), in order per partition.
func (r *Reader) Poll(ctx context.Context, limit int) ([]Record, error) {
	if lost := r.lost.Load(); lost != nil {
		return nil, *lost
	}
	records, err := poll(ctx, r.kafka, limit)
	if errors.Is(err, ErrLostHistory) {
		r.lost.Store(new(err))
		return nil, err
	}
	return records, err
}

// Close closes the connections.
func (r *Reader) Close() { r.kafka.Close() }
