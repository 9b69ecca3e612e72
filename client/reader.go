package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/echo"
)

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
	kafka   *kgo.Client
	echoes  *echoes
	readers *Readers // has echoes until Close
	lost    error    // wraps ErrLostHistory, and ends the reader for good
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
	e := &echoes{id: echo.NewReader(), positions: startPositions(config.From, partitions)}
	options := []kgo.Opt{
		isolation(config.ReadCommitted), kgo.ConsumePartitions(partitions), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchMaxBytes(fetchBytes(config.FetchBytes)), kgo.FetchMaxPartitionBytes(fetchBytes(config.FetchBytes)),
		kgo.SoftwareNameAndVersion(echo.Software, e.id.Version()),
	}
	if config.Markers {
		options = append(options, kgo.KeepControlRecords())
	}
	k, err := c.kafka(options...)
	if err != nil {
		return nil, err
	}
	c.config.Readers.add(e)
	return &Reader{kafka: k, echoes: e, readers: c.config.Readers}, nil
}

// startPositions leaves out the partitions whose first offset is relative to the log, which therefore get no echoes.
func startPositions(from Offsets, partitions map[string]map[int32]kgo.Offset) map[readPartition]*readPosition {
	positions := map[readPartition]*readPosition{}
	for topic := range partitions {
		for partition := range partitions[topic] {
			if first := from.Offset(topic, partition); first >= 0 {
				positions[readPartition{topic, partition}] = &readPosition{next: first}
			}
		}
	}
	return positions
}

// Poll waits for records and returns at most limit of them (0: no limit), in order per partition.
func (r *Reader) Poll(ctx context.Context, limit int) ([]Record, error) {
	for r.lost == nil {
		records, err := r.pollOnce(ctx, limit)
		if errors.Is(err, ErrLostHistory) {
			r.lost = err
		} else if len(records) > 0 || err != nil {
			return records, err
		}
	}
	return nil, r.lost
}

// pollOnce returns nothing if all that has arrived was a repeat, or has to wait for an earlier record.
func (r *Reader) pollOnce(ctx context.Context, limit int) ([]Record, error) {
	waiting, interrupt := context.WithCancel(ctx)
	defer interrupt()
	if !r.echoes.await(interrupt) {
		waiting = nil
	}
	records, err := poll(ctx, waiting, r.kafka, limit)
	if err == nil {
		records, err = r.echoes.withoutRepeats(records)
	}
	if err != nil {
		return nil, err
	}
	return r.echoes.appendNext(records, limit), nil
}

// Close closes the connections.
func (r *Reader) Close() {
	r.readers.remove(r.echoes)
	r.kafka.Close()
}
