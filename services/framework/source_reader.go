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
func (s *session) skipExpired(ctx context.Context, from, reached, local client.Offsets) error {
	if len(s.definition.sources) == 0 {
		return nil
	}
	start, err := s.client.StartOffsets(ctx, s.definition.sources.topics()...)
	for err != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		s.logger.Warn("log is not responding", "service", s.definition.Name, "error", err)
		if err := sleep(ctx, 4*retryBackoff); err != nil {
			return err
		}
		start, err = s.client.StartOffsets(ctx, s.definition.sources.topics()...)
	}
	for topic, offsets := range start {
		for i, first := range offsets {
			partition := int32(i)
			if at := from.Offset(topic, partition); at < first && (local.Offset(topic, partition) == 0 || reached.Offset(topic, partition) >= first) {
				if at > 0 {
					s.logger.Warn("inputs expired before they were decided on", "service", s.definition.Name, "topic", topic, "partition", partition, "from", at, "to", first)
				}
				from.Set(topic, partition, first)
			}
		}
	}
	return nil
}
