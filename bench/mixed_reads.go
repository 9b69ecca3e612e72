package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindMixed.
const (
	partWrites       = "writes"
	partSmallCold    = "small topic, cold"
	partSmallAgain   = "small topic, again"
	partEventsCold   = "event store, cold"
	partOnePartition = "one busy partition, cold"
	partGroup        = "staggered group, cold"
	partFourReaders  = "four readers, again"
)

const (
	// mixedFetchWait is short, because a fetch of partitions that are at their end holds up the others.
	mixedFetchWait = 20 * time.Millisecond
	// groupHeartbeat is short, so that the group forms quickly.
	groupHeartbeat = 200 * time.Millisecond
)

// A mixedRead is one way to read a mixed history.
type mixedRead struct {
	part, topic  string
	clients      int
	cold         bool
	onePartition bool
	// The members of a group divide the partitions, and each starts when the one before it has read
	// a third of its share. Other clients each read everything, at the same time.
	group bool
}

var mixedReads = []mixedRead{
	{part: partSmallCold, topic: topicSmall, clients: 1, cold: true},
	{part: partSmallAgain, topic: topicSmall, clients: 1},
	{part: partEventsCold, topic: topicEvents, clients: 1, cold: true},
	{part: partOnePartition, topic: topicBusy, clients: 1, cold: true, onePartition: true},
	{part: partGroup, topic: topicBusy, clients: 6, cold: true, group: true},
	{part: partFourReaders, topic: topicBusy, clients: 4},
}

// readMixed measures what it costs to read parts of a log that several topics share.
func (r *run) readMixed(ctx context.Context) error {
	instance, err := r.mixedHistory(ctx)
	if err != nil {
		return err
	}
	if r.pair == 1 && instance.writeRatio > 0 {
		err := r.report(measurement{part: partWrites, started: time.Now(), config: r.config, figures: Figures{FigureWriteRatio: instance.writeRatio}})
		if err != nil {
			return err
		}
	}
	for _, read := range mixedReads {
		r.reportProgress("read "+read.part, 0)
		if read.cold {
			if err := r.emptyCaches(ctx, instance, read.topic); err != nil {
				return err
			}
		}
		f, err := r.measureRead(ctx, instance.Cluster, read)
		if err != nil {
			return fmt.Errorf("%s: %w", read.part, err)
		}
		if err := r.report(f); err != nil {
			return err
		}
	}
	return nil
}

// warmReads repeats the warm parts for a while. A JVM takes several passes to reach its speed.
func (r *run) warmReads(ctx context.Context, c *Cluster) error {
	r.reportProgress("warm up", 0)
	for start := time.Now(); time.Since(start) < r.config.Limit/2; {
		for _, read := range mixedReads {
			if read.cold {
				continue
			}
			if _, err := r.measureRead(ctx, c, read); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *run) measureRead(ctx context.Context, c *Cluster, read mixedRead) (f measurement, err error) {
	ends, err := endOffsets(ctx, c, read.topic)
	if err != nil {
		return f, err
	}
	if read.onePartition {
		ends = map[int32]int64{0: ends[0]}
	}
	var fetched fetchedBytes
	readers, group := make([]*mixedReader, read.clients), r.topicName("group")
	for i := range readers {
		reader := &mixedReader{mixedRead: read, ends: ends}
		options := []kgo.Opt{kgo.WithHooks(&fetched), kgo.FetchMaxWait(mixedFetchWait)}
		if read.group {
			err = reader.join(c, group, options)
		} else {
			reader.kafka, err = connect(c, options...)
		}
		if err != nil {
			return f, err
		}
		defer reader.kafka.Close()
		readers[i] = reader
	}
	for read.group && slices.ContainsFunc(readers, func(m *mixedReader) bool { return m.assigned.Load() == 0 }) {
		if err := sleep.For(ctx, pollInterval); err != nil {
			return f, fmt.Errorf("wait for the group to form: %w", err)
		}
	}
	counts, disk := r.kernel.Counts(c.processes()), r.kernel.Disk(r.disk)
	f, err = r.measure(ctx, c, func(m *meter) error { return runReaders(ctx, readers, m) })
	if err != nil {
		return f, err
	}
	f.part, f.timeline = read.part, nil // Most parts are too short for a curve.
	if disk.reads > 0 {
		bytes := float64(r.kernel.Counts(c.processes()).readBytes - counts.readBytes)
		f.figures[FigureReadBytes], f.figures[FigureReadRatio] = bytes/megabyte, bytes/float64(fetched.Load())
		f.figures[FigureReads] = float64(r.kernel.Disk(r.disk).reads - disk.reads)
		f.figures[FigureVolumeTime] = volumeSeconds(bytes, f.figures[FigureReads])
	}
	return f, nil
}

// volumeSeconds returns how long a cloud volume with 3,000 IOPS and 125 MB/s would need for some reads.
// Such a volume counts a large read as one operation for each 256 KiB, which is never the tighter limit.
func volumeSeconds(bytes, reads float64) float64 { return max(bytes/125e6, reads/3000) }

// endOffsets returns the end of each partition of a topic.
func endOffsets(ctx context.Context, c *Cluster, topic string) (map[int32]int64, error) {
	cl, err := connect(c)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	listed, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	if err = cmp.Or(err, listed.Error()); err != nil {
		return nil, fmt.Errorf("ask for the end of topic %s: %w", topic, err)
	}
	ends := map[int32]int64{}
	listed.Each(func(end kadm.ListedOffset) { ends[end.Partition] = end.Offset })
	return ends, nil
}

// fetchedBytes is a hook that adds up the sizes of Fetch responses.
type fetchedBytes struct{ atomic.Int64 }

func (f *fetchedBytes) OnBrokerRead(_ kgo.BrokerMetadata, key int16, bytes int, _, _ time.Duration, _ error) {
	if key == kmsg.Fetch.Int16() {
		f.Add(int64(bytes))
	}
}

// A mixedReader is one client of a mixedRead. It fetches nothing before start is called.
type mixedReader struct {
	mixedRead
	kafka    *kgo.Client
	ends     map[int32]int64 // of the partitions that the mixedRead covers
	assigned atomic.Int64    // records in a member's partitions; 0 during a rebalance
}

func (m *mixedReader) join(c *Cluster, group string, options []kgo.Opt) (err error) {
	m.kafka, err = connect(c, append(options,
		kgo.ConsumerGroup(group), kgo.Balancers(kgo.RangeBalancer()), kgo.HeartbeatInterval(groupHeartbeat), kgo.DisableAutoCommit(),
		kgo.OnPartitionsRevoked(func(context.Context, *kgo.Client, map[string][]int32) { m.assigned.Store(0) }),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			var records int64
			for _, partition := range partitions[m.topic] {
				records += m.ends[partition]
			}
			m.assigned.Store(records)
		}))...)
	if err == nil {
		m.kafka.PauseFetchTopics(m.topic)
		m.kafka.AddConsumeTopics(m.topic)
	}
	return err
}

// start begins to fetch, and returns the number of records to expect.
func (m *mixedReader) start() (records int64) {
	if m.group {
		m.kafka.ResumeFetchTopics(m.topic)
		return m.assigned.Load()
	}
	offsets := map[int32]kgo.Offset{}
	for partition, end := range m.ends {
		offsets[partition], records = kgo.NewOffset().At(0), records+end
	}
	m.kafka.AddConsumePartitions(map[string]map[int32]kgo.Offset{m.topic: offsets})
	return records
}

// runReaders returns when all readers have reached the end.
func runReaders(ctx context.Context, readers []*mixedReader, m *meter) error {
	running, ctx := errgroup.WithContext(ctx)
	for _, reader := range readers {
		underWay := make(chan struct{})
		startNext := sync.OnceFunc(func() { close(underWay) })
		running.Go(func() error {
			defer startNext()
			return poll(ctx, reader.kafka, reader.start(), m, func(share float64) {
				if share >= 1.0/3 {
					startNext()
				}
			})
		})
		if reader.group {
			<-underWay
		}
	}
	return running.Wait()
}
