package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/offline"
	"github.com/stela-db/stela/server/tier"
)

// maxBatchBytes bounds the decompressed size of a batch.
const maxBatchBytes = 256 << 20

// A disk reads the log of a stopped node. It implements framework.Source.
type disk struct {
	reader *offline.Reader
	codecs record.Codecs

	// These are set if the directory is a temporary restore of a backup.
	point  string
	remove func()
}

func openDisk(files offline.Config) (*disk, error) {
	if info, err := os.Stat(files.Dir); err != nil || !info.IsDir() {
		return nil, command.WithHint(fmt.Errorf("%s is not a directory", files.Dir), "name a node's data directory with --from-disk, such as ./stela-data")
	}
	reader, err := offline.Open(files)
	if errors.Is(err, tier.ErrNeeded) {
		return nil, err
	}
	if err != nil {
		return nil, command.WithHint(err, "name the data directory of a node that is not running")
	}
	return &disk{reader: reader}, nil
}

func (d *disk) close() {
	_ = d.reader.Close() // The directory was not changed.
	if d.remove != nil {
		d.remove()
	}
}

// EndOffsets implements framework.Source.
func (d *disk) EndOffsets(_ context.Context, topics ...string) (client.Offsets, error) {
	offsets := client.Offsets{}
	for _, topic := range topics {
		_, end, err := d.reader.Bounds(topic)
		if err != nil {
			return nil, err
		}
		for partition, offset := range end {
			offsets.Set(topic, int32(partition), int64(offset))
		}
	}
	return offsets, nil
}

// TopicIDs implements framework.TopicIDsSource, in the format of client.Client.TopicIDs.
func (d *disk) TopicIDs(_ context.Context, topics ...string) (map[string]string, error) {
	ids := map[string]string{}
	for _, topic := range topics {
		if id, exists := d.reader.TopicID(topic); exists {
			ids[topic] = base64.StdEncoding.EncodeToString(id[:])
		}
	}
	return ids, nil
}

// Replay implements framework.Source: one partition after another.
func (d *disk) Replay(ctx context.Context, request client.ReplayRequest) error {
	at, total := client.Offsets{}, request.To.Events()
	var done int64
	report := func() {
		if request.Progress != nil {
			request.Progress(client.Progress{Done: done, Total: total, Cut: at})
		}
	}
	report()
	for _, topic := range slices.Sorted(maps.Keys(request.To)) {
		start, _, err := d.reader.Bounds(topic)
		if err != nil {
			return err
		}
		for partition, end := range request.To[topic] {
			if end == 0 {
				continue
			}
			if start[partition] > 0 {
				return fmt.Errorf("%s partition %d starts at offset %d: earlier records were deleted", topic, partition, start[partition])
			}
			span := offline.OffsetRange{Topic: topic, Partition: int32(partition), To: record.Offset(end)}
			err := d.reader.Read(ctx, span, func(batch record.Batch) error {
				if err := d.visit(span, batch, request.Visit); err != nil {
					return err
				}
				next := min(int64(batch.LastOffset())+1, end)
				done += next - at.Offset(topic, int32(partition))
				at.Set(topic, int32(partition), next)
				report()
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// visit passes the batch's records in the range to visit. They are copied, because the batch's memory is reused.
func (d *disk) visit(span offline.OffsetRange, batch record.Batch, visit func(client.Record) error) error {
	if batch.IsControl() {
		return nil
	}
	for r, err := range d.codecs.Records(batch, maxBatchBytes) {
		if err != nil {
			return err
		}
		offset := batch.Offset(&r)
		if offset >= span.To {
			return nil
		}
		copied := client.Record{
			Topic: span.Topic, Partition: span.Partition, Offset: int64(offset), LeaderEpoch: batch.LeaderEpoch(),
			Key: slices.Clone(r.Key), Value: slices.Clone(r.Value), Time: time.UnixMilli(batch.Timestamp(&r)),
		}
		for _, header := range r.Headers {
			copied.Headers = append(copied.Headers, client.Header{Name: string(header.Key), Value: slices.Clone(header.Value)})
		}
		if err := visit(copied); err != nil {
			return fmt.Errorf("offset %d: %w", offset, err)
		}
	}
	return nil
}
