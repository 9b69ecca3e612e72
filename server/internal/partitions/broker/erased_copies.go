package broker

import (
	"bytes"
	"context"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// An erasure changes only its own topic, so its status names the restored copies, or the original, that still
// have the data.

// StreamRemainsIn returns the relatives of a topic that have unerased events of a stream below a version.
func (b *Broker) StreamRemainsIn(ctx context.Context, topic *meta.Topic, key []byte, before int64) ([]string, error) {
	return b.relativesWith(topic, func(other *meta.Topic) (bool, error) {
		if !other.Options.EventStore { // No index says which keys a copy from before a conversion has.
			original, _ := other.RestoredFrom()
			return original != "", nil
		}
		p, err := b.PartitionOf(other, streams.PartitionFor(key, len(other.Partitions)))
		if err != nil {
			return false, err
		}
		return p.hasUnerased(ctx, key, before)
	})
}

// RecordRemainsIn returns the relatives of the partition's topic that have a record without a key unerased.
func (p *Partition) RecordRemainsIn(ctx context.Context, offset record.Offset) ([]string, error) {
	b := p.state.shard.broker
	return b.relativesWith(p.topic, func(other *meta.Topic) (bool, error) {
		if int(p.number) >= len(other.Partitions) {
			return false, nil
		}
		there, err := b.PartitionOf(other, p.number)
		if err != nil {
			return false, err
		}
		copied, err := there.lineAt(ctx, offset)
		if err != nil || copied == nil || copied.Key != nil || copied.IsErased() {
			return false, err
		}
		if erased, err := there.IsErased(offset); err != nil || erased {
			return false, err
		}
		own, err := p.lineAt(ctx, offset)
		return own != nil && own.Timestamp == copied.Timestamp, err
	})
}

func (b *Broker) relativesWith(topic *meta.Topic, has func(*meta.Topic) (bool, error)) (names []string, _ error) {
	for _, other := range b.View().Relatives(topic) {
		if found, err := has(other); err != nil {
			return nil, err
		} else if found {
			names = append(names, other.Name)
		}
	}
	return names, nil
}

func (p *Partition) hasUnerased(ctx context.Context, key []byte, before int64) (bool, error) {
	if _, _, err := p.CatchUp(ctx); err != nil {
		return false, err
	}
	topic := appliedTopic{p.state.shard.broker, p.topic}
	newest, err := topic.Versions(p.number, key, -1, 1, true)
	if err != nil || len(newest) == 0 {
		return false, err
	}
	_, erased, err := topic.StreamStart(p.number, key)
	if err != nil || erased >= before || erased != newest[0].Version {
		return erased < min(before, newest[0].Version), err
	}
	last, err := p.lineAt(ctx, newest[0].Offset) // The only event that is left may be the marker of an erasure.
	if last == nil {
		return false, err
	}
	_, isMarker := last.Marker()
	return !isMarker, err
}

// lineAt returns a copy of the record at an offset, or nil.
func (p *Partition) lineAt(ctx context.Context, offset record.Offset) (line *recordline.Record, _ error) {
	start, end, err := p.CatchUp(ctx)
	if err != nil || offset < start || offset >= end {
		return nil, err
	}
	err = p.Scan(ctx, offset, offset+1, func(e *subscription.Event) bool {
		line = &recordline.Record{Timestamp: e.Timestamp, Key: bytes.Clone(e.Key), Value: bytes.Clone(e.Value)}
		for _, h := range e.Headers {
			line.Headers = append(line.Headers, record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)})
		}
		return false
	})
	return line, err
}
