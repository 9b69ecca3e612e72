package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
)

// The topics of a mixed history. For Kafka, the event store is an ordinary topic.
const (
	topicBusy   = "clicks"
	topicSmall  = "orders"
	topicEvents = "order-events"
)

// Each write of a mixed history has these records, and is acknowledged before the next one is sent.
const (
	clicksPerWrite = 48
	ordersPerWrite = 4 // for each of the two small topics
)

// mixedHistory returns a cluster in which small events lie between the records of a busy topic.
// Writing them takes minutes, so a peer's first turn does it for all of its turns.
func (r *run) mixedHistory(ctx context.Context) (*clusterInstance, error) {
	if instance := r.shared[r.peer.System.Name()]; instance != nil {
		return instance, nil
	}
	defer func(start time.Time) { r.warming += time.Since(start) }(time.Now())
	if err := r.checkSpace(r.config); err != nil {
		return nil, err
	}
	instance, err := r.startOwnCluster(ctx)
	if err != nil {
		return nil, err
	}
	r.shared[instance.system] = instance
	for _, topic := range []string{topicBusy, topicSmall, topicEvents} {
		spec := r.spec(topic, r.config, len(instance.Nodes))
		if topic == topicEvents && isStela(r.peer.System) {
			spec.configs[configEventStore] = "true"
		}
		if _, err := createTopic(ctx, instance.Cluster, spec); err != nil {
			return nil, err
		}
	}
	before := r.kernel.Counts(instance.processes())
	bytes, err := r.writeMixed(ctx, instance.Cluster)
	if err != nil {
		return nil, err
	}
	settled := time.Now().Add(r.config.Limit)
	err = r.warmReads(ctx, instance.Cluster)
	if err == nil && isStela(r.peer.System) {
		r.reportProgress("idle", 0)
		err = sleep.For(ctx, time.Until(settled)) // The leaders gather the last small batches.
	}
	written := r.kernel.Counts(instance.processes()).writtenBytes - before.writtenBytes
	instance.writeRatio = float64(written) / float64(bytes) / float64(len(instance.Nodes))
	return instance, err
}

// writeMixed writes the history, and returns the size of its values.
func (r *run) writeMixed(ctx context.Context, c *Cluster) (bytes int64, err error) {
	p, err := newProducer(c, topicBusy, r.config, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())
	if err != nil {
		return 0, err
	}
	defer p.Close()
	byKey := kgo.StickyKeyPartitioner(nil).ForTopic(topicEvents)
	writes := max(1, int(r.config.DataBytes/int64(clicksPerWrite*r.config.RecordBytes)))
	for write := range writes {
		r.reportProgress("fill", float64(write)/float64(writes))
		var records []*kgo.Record
		for i := range ordersPerWrite {
			number := write*ordersPerWrite + i
			key, value := []byte(streamKey(number)), orderJSON(number, p.random)
			event := &kgo.Record{Topic: topicEvents, Key: key, Value: value}
			event.Partition = int32(byKey.Partition(event, r.config.Partitions))
			records = append(records, event, &kgo.Record{Topic: topicSmall, Partition: int32(number % r.config.Partitions), Key: key, Value: value})
		}
		for i := range clicksPerWrite {
			records = append(records, &kgo.Record{Partition: int32(i % r.config.Partitions), Value: p.value})
		}
		err := p.send(ctx, int64(len(records)), func() (next *kgo.Record) {
			next, records = records[0], records[1:]
			bytes += int64(len(next.Value))
			return next
		})
		if err != nil {
			return 0, err
		}
	}
	return bytes, nil
}

func orderJSON(number int, random *rand.Rand) []byte {
	const format = `{"orderId":"%d","status":"CREATED","customer":"%016x%016x","lines":[{"sku":"BOOK","quantity":1,"price":12900}],"currency":"EUR"}`
	return fmt.Appendf(nil, format, number, random.Uint64(), random.Uint64())
}
