package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// The parts of the workloads with a tier. Those of KindColdReplay start with sizeSmall or sizeLarge.
const (
	partDownload    = "download"
	partWithoutTier = "without tier"
	partUploading   = "uploading"
)

const (
	// coldGrowth is how many times the large topic of KindColdReplay exceeds the small one.
	coldGrowth = 10
	// streamSliceBytes is the segment.bytes of KindColdStream. A slice has up to twice as much, and one more batch.
	streamSliceBytes = 1 << 20
	streamBatchBytes = 16 << 10
	scatteredEvents  = 20 // of each stream
)

// tieredConfigs make a topic's records due at once.
var tieredConfigs = map[string]string{"remote.storage.enable": "true", "local.retention.ms": "0"}

// create creates a tiered topic, whose last records are uploaded too.
func (t *tiered) create(ctx context.Context, configs map[string]string) (string, error) {
	spec := t.spec(t.topicName(t.config.ID), t.config, t.config.Nodes)
	spec.configs["segment.ms"] = "3000"
	maps.Copy(spec.configs, tieredConfigs)
	maps.Copy(spec.configs, configs)
	_, err := createTopic(ctx, t.nodes.Cluster, spec)
	return spec.name, err
}

// awaitCold waits until no record of a topic is local.
func (t *tiered) awaitCold(ctx context.Context, topic string) error {
	cl, err := connect(t.nodes.Cluster)
	if err != nil {
		return err
	}
	defer cl.Close()
	for admin := kadm.NewClient(cl); ; {
		ends, endErr := admin.ListEndOffsets(ctx, topic)
		starts, err := admin.ListLocalLogStartOffsets(ctx, topic)
		var cold, all int64
		starts.Each(func(start kadm.ListedOffset) { cold += start.Offset })
		ends.Each(func(end kadm.ListedOffset) { all += end.Offset })
		if err = errors.Join(err, endErr, starts.Error(), ends.Error()); err == nil && cold == all {
			return nil
		}
		t.reportProgress("upload", float64(cold)/float64(max(all, 1)))
		if ended := errors.Join(sleep.For(ctx, metadataMinAge), t.nodes.Check()); ended != nil {
			return errors.Join(ended, err)
		}
	}
}

// coldReplay reads a cold topic at a tenth of the workload's DataBytes, and again at all of them.
func (t *tiered) coldReplay(ctx context.Context) error {
	topic, err := t.create(ctx, nil)
	if err = errors.Join(err, t.checkSpace(t.config)); err != nil {
		return err
	}
	records := t.config.DataBytes / int64(t.config.RecordBytes) / coldGrowth
	if err := t.replaySize(ctx, topic, sizeSmall, records); err != nil {
		return err
	}
	return t.replaySize(ctx, topic, sizeLarge, (coldGrowth-1)*records)
}

// replaySize adds records to a topic, and measures the download of its objects and then a consumer.
func (t *tiered) replaySize(ctx context.Context, topic, size string, records int64) error {
	if err := t.fillCold(ctx, topic, records); err != nil {
		return err
	}
	keys, err := t.bucket.slices(ctx, "")
	if err != nil {
		return err
	}
	plain, err := t.measure(ctx, t.nodes.Cluster, func(m *meter) error { return t.download(ctx, keys, m) })
	if err != nil {
		return err
	}
	plain.part = size + partDownload
	delete(plain.figures, FigureRate)
	t.bucket.downloaded.Store(0)
	f, err := t.readFigures(ctx, t.nodes.Cluster, topic, size+partReplay)
	if err != nil {
		return err
	}
	f.figures[FigureBucketBytes] = perValueByte(f.figures, t.bucket.downloaded.Load())
	f.figures[FigureLoadedMemory] = float64(t.kernel.LargestMemory(t.nodes.processes())) / megabyte
	return errors.Join(t.report(plain), t.report(f))
}

func perValueByte(f Figures, bytes int64) float64 {
	return float64(bytes) / max(f[FigureThroughput]*f[FigureSeconds]*megabyte, 1)
}

// fillCold adds cold records. A restart then empties the nodes' caches, and frees the memory of the fill.
func (t *tiered) fillCold(ctx context.Context, topic string, records int64) error {
	p, err := newProducer(t.nodes.Cluster, topic, t.config)
	if err != nil {
		return err
	}
	defer p.Close()
	t.reportProgress(partFill, 0)
	if err := p.Warm(ctx, records); err != nil {
		return err
	}
	if err := t.awaitCold(ctx, topic); err != nil {
		return err
	}
	t.nodes.Stop()
	if _, err := t.nodes.startAll(ctx); err != nil {
		return err
	}
	return cmp.Or(untilAck(ctx, t.nodes.Cluster, func(ctx context.Context) error { return checkSpread(ctx, p.kafka, topic, t.config.Nodes) }), t.waitForIdleDisk(ctx))
}

// checkSpread fails until each node leads a part of a topic.
func checkSpread(ctx context.Context, cl *kgo.Client, topic string, nodes int) error {
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	leaders := map[int32]bool{}
	topics.EachPartition(func(p kadm.PartitionDetail) { leaders[p.Leader] = true })
	if leaders[-1] || len(leaders) < nodes {
		return errors.Join(err, errors.New("the leaders are not spread"))
	}
	return nil
}

// download reads whole objects in parallel, and discards them.
func (t *tiered) download(ctx context.Context, keys []string, m *meter) error {
	var next atomic.Int64
	var clients sync.WaitGroup
	failures := make([]error, t.config.Clients)
	for c := range failures {
		clients.Go(func() {
			buffer := make([]byte, 20<<20) // fits every slice
			for i := int(next.Add(1)); i <= len(keys) && failures[c] == nil; i = int(next.Add(1)) {
				buffer, failures[c] = t.bucket.Get(ctx, keys[i-1], buffer)
				m.bytes.Add(int64(len(buffer)))
			}
		})
	}
	clients.Wait()
	return errors.Join(failures...)
}

// coldStreams reads each stream once. No two of their events share a slice, so no read finds anything in the cache.
func (t *tiered) coldStreams(ctx context.Context) error {
	topic, err := t.create(ctx, map[string]string{configEventStore: "true", "segment.bytes": strconv.Itoa(streamSliceBytes)})
	if err != nil {
		return err
	}
	if err := t.scatterEvents(ctx, topic); err != nil {
		return err
	}
	roundTrip, err := t.roundTrip(ctx)
	if err != nil {
		return err
	}
	cl, err := client.New(client.Config{HTTP: t.nodes.HTTP})
	if err != nil {
		return err
	}
	defer cl.Close()
	t.bucket.reads.Store(0)
	f, err := t.measure(ctx, t.nodes.Cluster, func(m *meter) error {
		for stream := range t.config.Trials {
			sent := time.Now()
			events, _, err := cl.Stream(topic, streamKey(stream)).Read(ctx, client.ReadRequest{})
			if err != nil || len(events) != scatteredEvents {
				return errors.Join(err, fmt.Errorf("stream %d has %d events instead of %d", stream, len(events), scatteredEvents))
			}
			m.acknowledged(sent, 0, nil)
		}
		return nil
	})
	if err != nil {
		return err
	}
	f.timeline, f.figures = nil, Figures{
		FigureP50: f.figures[FigureP50], FigureMax: f.figures[FigureMax], FigureRoundTrips: f.figures[FigureP50] / 1000 / roundTrip.Seconds(),
		FigureBucketReads: float64(t.bucket.reads.Load()) / float64(t.config.Trials),
	}
	return t.report(f)
}

// scatterEvents writes the measured streams among others, and waits until they are cold.
func (t *tiered) scatterEvents(ctx context.Context, topic string) error {
	p, err := newProducer(t.nodes.Cluster, topic, t.config, kgo.ProducerBatchMaxBytes(streamBatchBytes))
	if err != nil {
		return err
	}
	defer p.Close()
	t.reportProgress(partFill, 0)
	apart, sent := (2*streamSliceBytes+8*streamBatchBytes)/t.config.RecordBytes, 0
	err = p.send(ctx, int64(apart*scatteredEvents*t.config.Trials), func() *kgo.Record {
		record := p.record(time.Now())
		if sent++; sent%apart == 0 {
			record.Key = []byte(streamKey(sent / apart % t.config.Trials))
		}
		return record
	})
	if err != nil {
		return err
	}
	return cmp.Or(t.awaitCold(ctx, topic), t.waitForIdleDisk(ctx))
}

// roundTrip returns the median time to read one byte of a slice.
func (t *tiered) roundTrip(ctx context.Context) (time.Duration, error) {
	keys, err := t.bucket.slices(ctx, "")
	if len(keys) == 0 {
		return 0, errors.Join(err, errors.New("the bucket has no slice"))
	}
	times := make([]time.Duration, 15)
	for i := 0; i < len(times) && err == nil; i++ {
		sent := time.Now()
		err = t.bucket.GetRange(ctx, keys[0], 0, make([]byte, 1))
		times[i] = time.Since(sent)
	}
	slices.Sort(times)
	return times[len(times)/2], err
}

// produceBesideUploads measures a producer without a tier, and for Stela also with one.
func (r *run) produceBesideUploads(ctx context.Context) error {
	if isStela(r.peer.System) {
		if err := r.produceOnOwnCluster(ctx, partWithoutTier); err != nil {
			return err
		}
		return r.withTier(ctx, (*tiered).produceTiered)
	}
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	f, err := r.produceOn(ctx, instance.Cluster, r.config)
	if err != nil {
		return err
	}
	f.part = partWithoutTier
	return r.report(f)
}

func (t *tiered) produceTiered(ctx context.Context) error {
	peer := *t.peer
	peer.TopicConfigs = tieredConfigs
	t.peer = &peer
	f, err := t.produceOn(ctx, t.nodes.Cluster, t.config)
	if err != nil {
		return err
	}
	f.part, f.figures[FigureBucketBytes] = partUploading, perValueByte(f.figures, t.bucket.uploaded.Load())
	return t.report(f)
}
