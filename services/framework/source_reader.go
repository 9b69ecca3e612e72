package framework

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/feed"
)

// reader opens a reader of folded topics or inputs. It shares its fetches with the other services of
// the process, if there are any. As in a rebuild, transactions count only when committed. Their markers
// are read so that the checkpoints reach the end; a converted event store may have them too.
func (s *session) reader(ctx context.Context, from client.Offsets) (feed.Source, error) {
	open := func(from client.Offsets) (feed.Source, error) {
		return s.client.Reader(client.ReaderConfig{From: from, FetchBytes: prefetchBytes, ReadCommitted: true, Markers: true})
	}
	feeds := feed.FromContext(ctx)
	if feeds == nil {
		return open(from)
	}
	topics := make([]feed.Topic, 0, len(from))
	for name, offsets := range from {
		topics = append(topics, feed.Topic{
			Key: fmt.Sprintln(s.clusterID, name, s.topicID(name)), From: offsets,
			Open: func(from []int64) (feed.Source, error) { return open(client.Offsets{name: from}) },
		})
	}
	return feeds.Reader(topics...)
}

// skipExpired moves the partitions of On's topics that this database has never read to their oldest
// retained record. If retention has overtaken the database's checkpoint, that stays an error,
// because inputs were missed. The checkpoints have reached past parked inputs, so the expiry of one
// of those does not stop the instance that takes over.
func (s *session) skipExpired(start, from, reached, local client.Offsets) {
	for topic, offsets := range start {
		for i, first := range offsets {
			partition := int32(i)
			isUnread := s.definition.sources[topic] != nil && local.Offset(topic, partition) == 0
			if at := from.Offset(topic, partition); at < first && (isUnread || reached.Offset(topic, partition) >= first) {
				if at > 0 {
					s.logger.Warn("inputs expired before they were decided on", "service", s.definition.Name, "topic", topic, "partition", partition, "from", at, "to", first)
				}
				from.Set(topic, partition, first)
			}
		}
	}
}

// awaitStartOffsets returns the first retained offsets of topics. It retries until ctx ends.
func (s *session) awaitStartOffsets(ctx context.Context, topics []string) (client.Offsets, error) {
	for {
		start, err := s.client.StartOffsets(ctx, topics...)
		if err == nil {
			return start, nil
		}
		if err := s.pauseAfter(ctx, err, topics...); err != nil {
			return nil, err
		}
	}
}
