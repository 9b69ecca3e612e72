package offline

import (
	"cmp"
	"context"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/browse"
	"github.com/stela-db/stela/server/subscription"
)

// Export visits a topic's records as 'stela topic export' writes them, and returns the topic's description.
// It leaves out the transactions that are aborted or open. A record is valid during its visit.
func (r *Reader) Export(ctx context.Context, name string, visit func(*recordline.Record) error) (*recordline.Topic, error) {
	start, end, err := r.Bounds(name)
	if err != nil {
		return nil, err
	}
	replica, err := r.broker.AppliedRecords(name)
	if err != nil {
		return nil, err
	}
	topic := r.broker.View().TopicByName(name)
	export := func(e *subscription.Event) error {
		if e.Transactional {
			if outcome, err := replica.Outcome(e.Partition, e.Producer, e.Offset); err != nil || outcome != browse.Committed {
				return err
			}
		}
		line := recordline.Record{Partition: e.Partition, Offset: int64(e.Offset), Timestamp: e.Timestamp, Key: e.Key, Value: e.Value, Headers: e.Headers}
		line.LogAppendTime = e.LogAppendTime
		if topic.Options.EventStore && line.MayTruncate() {
			p, err := r.broker.PartitionOf(topic, e.Partition)
			if err != nil {
				return err
			}
			version, start, err := p.PlaceInStream(e.Key, e.Offset)
			if err != nil {
				return err
			}
			line.SetEffect(version, start.Start, start.Erased)
		}
		return visit(&line)
	}
	described := &recordline.Topic{Name: name, Partitions: int32(len(start)), Configs: topic.EffectiveConfigs()}
	for partition := range start {
		described.Bounds = append(described.Bounds, recordline.Bounds{Start: int64(start[partition]), End: int64(end[partition])})
		var stopped error
		err := replica.Scan(ctx, int32(partition), start[partition], end[partition], func(e *subscription.Event) bool {
			stopped = cmp.Or(ctx.Err(), export(e))
			return stopped == nil
		})
		if err = cmp.Or(stopped, err); err != nil {
			return described, err
		}
	}
	return described, nil
}
