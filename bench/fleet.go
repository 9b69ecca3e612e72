package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/sleep"
)

// The shape of KindFleet for each topic. Config.Clients is the number of all producers.
const (
	fleetProducersPerTopic = 4
	fleetGroupsPerTopic    = 2
)

// A fleet is many small producers and groups, each with connections of its own.
type fleet struct {
	producers []*kgo.Client
	consumers []*tailingConsumer
	since     atomic.Int64 // see tailingConsumer
	delivery  *histogram
}

// withTLS returns a copy of a peer whose clients and nodes use TLS.
func withTLS(peer Peer) *Peer {
	switch system := peer.System.(type) {
	case *Stela:
		secured := *system
		secured.TLS, peer.System = true, &secured
	case *Kafka:
		secured := *system
		secured.TLS, peer.System = true, &secured
	}
	return &peer
}

// fleet measures what the nodes spend on each record at the workload's rate and at a tenth of it.
func (r *run) fleet(ctx context.Context) error {
	r.reportProgress("start", 0)
	instance, err := r.prepare(ctx, withTLS(*r.peer), r.config.Nodes)
	if err != nil {
		return err
	}
	defer instance.close()
	if _, err := instance.startAll(ctx); err != nil {
		return err
	}
	f := &fleet{delivery: newHistogram()}
	defer f.close()
	for range r.config.Clients / fleetProducersPerTopic {
		if err := f.addTopic(ctx, instance.Cluster, r.spec(r.topicName("fleet"), r.config, len(instance.Nodes)), r.config.Linger); err != nil {
			return err
		}
	}
	reading, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	for _, consumer := range f.consumers {
		readers.Go(func() { consumer.run(reading) }) // cancel stops it
	}

	r.reportProgress("warm up", 0)
	warm := r.config.Warm
	if !isStela(r.peer.System) {
		warm *= jvmWarmFactor
	}
	if err := f.send(ctx, newMeter(r.kernel, subject{}), warm, r.config.Rate); err != nil {
		return err
	}
	for _, divisor := range []int{1, 10} {
		if err := r.measureFleet(ctx, instance.Cluster, f, r.config.Records/int64(divisor), r.config.Rate/divisor); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) measureFleet(ctx context.Context, c *Cluster, f *fleet, records int64, rate int) error {
	part := fmt.Sprintf("%d records/s", rate)
	r.reportProgress(part, 0)
	f.delivery.Reset()
	measured, err := r.measureWithLoad(ctx, c, func(m *meter) error { return f.send(ctx, m, records, rate) })
	if err != nil {
		return err
	}
	measured.figures.addEndToEnd(f.delivery)
	measured.part = part
	return r.report(measured)
}

// addTopic creates a topic with its producers and groups.
func (f *fleet) addTopic(ctx context.Context, c *Cluster, spec topicSpec, linger time.Duration) error {
	if _, err := createTopic(ctx, c, spec); err != nil {
		return err
	}
	for range fleetProducersPerTopic {
		cl, err := connect(c, kgo.DefaultProduceTopic(spec.name), kgo.ProducerLinger(linger), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
		if err != nil {
			return err
		}
		f.producers = append(f.producers, cl)
	}
	for group := range fleetGroupsPerTopic {
		cl, err := connect(c, kgo.ConsumerGroup(fmt.Sprint(spec.name, "-", group)), kgo.ConsumeTopics(spec.name), kgo.FetchMaxWait(500*time.Millisecond))
		if err != nil {
			return err
		}
		f.consumers = append(f.consumers, &tailingConsumer{kafka: cl, latency: f.delivery, since: &f.since, failed: make(chan error, 1)})
	}
	return nil
}

func (f *fleet) close() {
	var closing sync.WaitGroup
	for _, cl := range f.producers {
		closing.Go(cl.Close)
	}
	for _, consumer := range f.consumers {
		closing.Go(consumer.kafka.Close)
	}
	closing.Wait()
}

// send has the producers share about so many records at a rate, and waits until every group has read its part.
func (f *fleet) send(ctx context.Context, m *meter, records int64, rate int) error {
	each := max(1, records/int64(len(f.producers)))
	interval := time.Duration(len(f.producers)) * time.Second / time.Duration(rate)
	want := f.consumers[0].received.Load() + each*fleetProducersPerTopic
	start := time.Now()
	f.since.Store(start.UnixNano())
	group, sending := errgroup.WithContext(ctx)
	for i, cl := range f.producers {
		random := rand.New(rand.NewPCG(uint64(i), uint64(records)))
		group.Go(func() error {
			for n := range each {
				// A random time within each interval keeps the producers from sending in step.
				due := start.Add(time.Duration((float64(n) + random.Float64()) * float64(interval)))
				if err := sleep.For(sending, time.Until(due)); err != nil {
					return err
				}
				cl.Produce(ctx, pageView(random, due), func(r *kgo.Record, err error) { m.acknowledged(due, len(r.Value), err) })
			}
			return cl.Flush(sending)
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return awaitConsumers(ctx, f.consumers, func(c *tailingConsumer) int64 { return c.received.Load() }, want)
}

// pageView returns a record with about 250 bytes of JSON, after the time that a tailingConsumer expects.
func pageView(random *rand.Rand, due time.Time) *kgo.Record {
	const format = `{"id":"%016x%016x","type":"page.viewed","visitor":{"id":%q,"locale":"en-GB","returning":true},` +
		`"path":"/products/%d","browser":"Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) Safari/605.1.15","loadMillis":%d}`
	key := fmt.Appendf(nil, "visitor-%06d", random.IntN(1e6))
	value := binary.LittleEndian.AppendUint64(make([]byte, 0, 320), uint64(due.UnixNano()))
	return &kgo.Record{Key: key, Value: fmt.Appendf(value, format, random.Uint64(), random.Uint64(), key, random.IntN(1e5), random.IntN(2000))}
}
