package offline

import (
	"cmp"
	"context"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// Describe returns the first line of the export of a topic that exists.
func (r *Reader) Describe(name string) recordline.Topic {
	topic := r.broker.View().TopicByName(name)
	return recordline.Topic{Name: name, Partitions: int32(len(topic.Partitions)), Configs: topic.EffectiveConfigs()}
}

// Export visits a topic's records as 'stela topic export' writes them, and returns the topic's description.
// It leaves out the transactions that are aborted or open. A record is valid during its visit.
func (r *Reader) Export(ctx context.Context, name string, visit func(*recordline.Record) error) (*recordline.Topic, error) {
	start, end, err := r.Bounds(name)
	if err != nil {
		return nil, err
	}
	described := r.Describe(name)
	for partition := range start {
		described.Bounds = append(described.Bounds, recordline.Bounds{Start: int64(start[partition]), End: int64(end[partition])})
	}
	isCommitted := func(_ *subscription.Event, outcome browse.Outcome) bool { return outcome == browse.Committed }
	return &described, r.export(ctx, r.broker.View().TopicByName(name), start, end, visit, isCommitted)
}

// export visits the wanted records between two offsets of each partition. One without a transaction counts as committed.
func (r *Reader) export(ctx context.Context, topic *meta.Topic, start, end []record.Offset, visit func(*recordline.Record) error, wanted func(*subscription.Event, browse.Outcome) bool) error {
	replica, err := r.broker.AppliedRecords(topic.Name)
	if err != nil {
		return err
	}
	export := func(e *subscription.Event) (err error) {
		outcome := browse.Committed
		if e.Transactional {
			outcome, err = replica.Outcome(e.Partition, e.Producer, e.Offset)
		}
		if err != nil || !wanted(e, outcome) {
			return err
		}
		line := recordline.Record{Partition: e.Partition, Offset: int64(e.Offset), Timestamp: e.Timestamp, Key: e.Key, Value: e.Value, Headers: e.Headers}
		line.LogAppendTime = e.LogAppendTime
		erased, err := r.eraseLater(topic, &line)
		if err != nil {
			return err
		}
		if topic.Options.EventStore && line.MayTruncate() {
			p, err := r.broker.PartitionOf(topic, e.Partition)
			if err != nil {
				return err
			}
			version, start, err := p.PlaceInStream(e.Key, e.Offset)
			if err != nil {
				return err
			}
			line.SetEffect(version, max(start.Start, erased), max(start.Erased, erased))
		}
		return visit(&line)
	}
	for partition := range start {
		var stopped error
		err := replica.Scan(ctx, int32(partition), start[partition], end[partition], func(e *subscription.Event) bool {
			stopped = cmp.Or(ctx.Err(), export(e))
			return stopped == nil
		})
		if err = cmp.Or(stopped, err); err != nil {
			return err
		}
	}
	return nil
}
