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

// StreamRemainsIn returns the relatives of a topic that share events of a stream below a version with it, and have
// not erased them.
func (b *Broker) StreamRemainsIn(ctx context.Context, topic *meta.Topic, key []byte, before int64) ([]string, error) {
	return b.relativesWith(topic, func(other meta.Relative) (bool, error) {
		if !other.Topic.Options.EventStore { // No index says which keys an ordinary topic has.
			return true, nil
		}
		p, err := b.PartitionOf(other.Topic, streams.PartitionFor(key, len(other.Topic.Partitions)))
		if err != nil {
			return false, err
		}
		return p.hasUnerased(ctx, other, key, before)
	})
}

// RecordRemainsIn returns the relatives of the partition's topic that have a record without a key unerased.
func (p *Partition) RecordRemainsIn(ctx context.Context, offset record.Offset) ([]string, error) {
	b := p.state.shard.broker
	return b.relativesWith(p.topic, func(other meta.Relative) (bool, error) {
		if int(p.number) >= len(other.Topic.Partitions) || !other.Shares(p.number, offset) {
			return false, nil
		}
		there, err := b.PartitionOf(other.Topic, p.number)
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

func (b *Broker) relativesWith(topic *meta.Topic, has func(meta.Relative) (bool, error)) (names []string, _ error) {
	for _, other := range b.View().Relatives(topic) {
		if found, err := has(other); err != nil {
			return nil, err
		} else if found {
			names = append(names, other.Topic.Name)
		}
	}
	return names, nil
}

// hasUnerased reports whether the first event of a stream that is not erased is a shared one below a version.
func (p *Partition) hasUnerased(ctx context.Context, relative meta.Relative, key []byte, before int64) (bool, error) {
	if _, _, err := p.CatchUp(ctx); err != nil {
		return false, err
	}
	if p.state.checkIndexed(p.topic) != nil {
		return true, nil //nolint:nilerr // During a conversion, the index may still lack the key.
	}
	topic := appliedTopic{p.state.shard.broker, p.topic}
	_, erased, err := topic.StreamStart(p.number, key)
	if err != nil || erased >= before {
		return false, err
	}
	next, err := topic.Versions(p.number, key, erased, 2, false)
	switch {
	case err != nil || len(next) == 0:
		return false, err
	case next[0].Version > erased: // The index does not say where the truncated events are.
		return true, nil
	case !relative.Shares(p.number, next[0].Offset):
		return false, nil
	case len(next) > 1 && next[1].Version < before && relative.Shares(p.number, next[1].Offset):
		return true, nil
	}
	last, err := p.lineAt(ctx, next[0].Offset) // The only event that is left may be the marker of an erasure.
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
