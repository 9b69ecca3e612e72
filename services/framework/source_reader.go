package framework

import (
	"context"

	"github.com/stela-db/stela/client"
)

// reader opens a reader of folded topics or inputs. Any Kafka producer may write the topics of On
// and Project, so their transactions count only when committed, and their markers are read so that
// the checkpoints reach the end.
func (s *session) reader(from client.Offsets) (*client.Reader, error) {
	config := client.ReaderConfig{From: from, FetchBytes: prefetchBytes}
	for topic := range from {
		if s.definition.sources[topic] != nil || s.definition.trusted[topic] != nil && topic != s.definition.Topic {
			config.ReadCommitted, config.Markers = true, true
		}
	}
	return s.client.Reader(config)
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
