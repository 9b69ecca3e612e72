package registry

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// A Log is the topic _schemas as one node sees it. A topic that does not exist has the zero ID and no records.
type Log interface {
	// CheckOn returns an *Error unless the registry is on.
	CheckOn(ctx context.Context) error
	// Applied returns the topic's ID and the end of this node's replica. It needs no leader.
	Applied() (record.TopicID, record.Offset, error)
	// CatchUp waits until this node has applied all that was acknowledged before the call.
	CatchUp(ctx context.Context) error
	// Scan visits the records with from <= offset < to. Their bytes are valid only during the call.
	Scan(ctx context.Context, topic record.TopicID, from, to record.Offset, visit func(offset record.Offset, key, value []byte)) error
	// Append stores all records or none. It fails with apierr.ErrVersionConflict if the topic has another ID
	// or end. If the topic does not exist, Append only creates it, and returns ErrCreated.
	Append(ctx context.Context, topic record.TopicID, end record.Offset, records []Record) error
	// WhyClosed is empty unless the topic is being copied from another cluster.
	WhyClosed() string
	// Lineage returns the restores and recoveries of the cluster.
	Lineage() history.Lineage
}

// ErrCreated says that Log.Append has created the topic, and has to be called again.
var ErrCreated = errors.New("the topic has just been created")

// A Record is a record to append. A nil Value makes it a tombstone.
type Record struct{ Key, Value []byte }

// OnBroker returns the Log of a node.
func OnBroker(b *broker.Broker) Log { return brokerLog{b} }

type brokerLog struct{ broker *broker.Broker }

func (l brokerLog) CheckOn(ctx context.Context) error {
	b := l.broker
	if b.View().HasSchemaRegistry() {
		return nil
	}
	// A node with old metadata must not respond with 404, which clients take for a missing schema.
	if err := l.confirmMetadata(ctx); err != nil {
		return unavailable(err)
	}
	if !b.View().HasSchemaRegistry() {
		return errorf(http.StatusNotFound, "the schema registry is off; turn it on with 'stela cluster config set %s=true'", meta.KeySchemaRegistry)
	}
	return nil
}

func (l brokerLog) confirmMetadata(ctx context.Context) error {
	if err := l.broker.CheckQuorum(); err != nil {
		return err
	}
	return l.broker.ConfirmMetadata(ctx)
}

// partition returns nil if the topic does not exist.
func (l brokerLog) partition() (*broker.Partition, error) {
	view := l.broker.View()
	topic := view.TopicByName(schemas.Topic)
	switch {
	case topic == nil:
		return nil, nil
	case len(topic.Partitions) != 1:
		return nil, errorf(http.StatusInternalServerError, "%v", view.CheckHoldsSchemas(topic))
	}
	return l.broker.PartitionOf(topic, 0)
}

func (l brokerLog) Applied() (record.TopicID, record.Offset, error) {
	p, err := l.partition()
	if p == nil {
		return record.TopicID{}, 0, err
	}
	end, err := p.HighWatermark()
	return p.Topic().ID, end, err
}

func (l brokerLog) CatchUp(ctx context.Context) error {
	err := l.broker.CheckQuorum()
	if err == nil && l.broker.View().TopicByName(schemas.Topic) == nil {
		err = l.confirmMetadata(ctx)
	}
	if err != nil {
		return err
	}
	p, err := l.partition()
	if p == nil {
		return err
	}
	end, err := l.broker.Streams().PartitionEnd(ctx, p.Topic(), 0)
	if err != nil {
		return err
	}
	topic, err := l.broker.AppliedRecords(schemas.Topic)
	if err != nil {
		return err
	}
	return subscription.AwaitOffset(ctx, topic, 0, end)
}

func (l brokerLog) Scan(ctx context.Context, topic record.TopicID, from, to record.Offset, visit func(record.Offset, []byte, []byte)) error {
	p, err := l.broker.PartitionByID(topic, 0)
	if err != nil {
		return err
	}
	return p.Scan(ctx, from, to, func(e *subscription.Event) bool {
		visit(e.Offset, e.Key, e.Value)
		return true
	})
}

func (l brokerLog) Append(ctx context.Context, topic record.TopicID, end record.Offset, records []Record) error {
	p, err := l.partition()
	switch {
	case err != nil:
		return err
	case p == nil:
		return l.create(ctx)
	case p.Topic().ID != topic:
		return apierr.ErrVersionConflict
	}
	if err := l.broker.View().CheckHoldsSchemas(p.Topic()); err != nil {
		return errorf(http.StatusInternalServerError, "%v", err)
	}
	builder, now := record.NewBuilder(), l.broker.Now().UnixMilli()
	for _, r := range records {
		builder.Add(now, r.Key, r.Value, nil)
	}
	if limit := p.MaxAppendBytes(); builder.Bytes() > limit {
		return fmt.Errorf("%d bytes, limit %d: %w", builder.Bytes(), limit, apierr.ErrMessageTooLarge)
	}
	return l.broker.AppendSchemas(ctx, p, builder, end)
}

// create names the configs itself, because the active controller may have been started without the registry.
func (l brokerLog) create(ctx context.Context) error {
	result, err := l.broker.Metadata().CreateTopics(ctx, &meta.CreateTopics{Topics: []meta.CreateTopic{*meta.WithRegistryDefaults(meta.CreateTopic{
		Name: schemas.Topic, Partitions: 1, ReplicationFactor: -1,
	})}})
	if err == nil {
		err = result.Topics[0].Err
	}
	if err != nil && !errors.Is(err, meta.ErrTopicExists) {
		return errorf(codeStorage, "create the topic %s: %v", schemas.Topic, err)
	}
	return ErrCreated
}

func (l brokerLog) WhyClosed() string {
	if topic := l.broker.View().TopicByName(schemas.Topic); topic != nil && topic.Options.Closed {
		return topic.WhyClosed()
	}
	return ""
}

func (l brokerLog) Lineage() history.Lineage { return l.broker.View().Lineage() }
