package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The parts of workloads that have more than one.
const (
	partAppend    = ""
	partReplay    = "replay"
	partFranzGo   = "replay again, franz-go"
	partGoClient  = "replay again, Go client"
	partMemory    = "memory"
	partCold      = "cold"
	partProducing = "beside a producer"

	partIdle       = "idle"
	partBulk       = "after B1"
	partMany       = "many partitions"
	partOneNode    = "one node"
	partThreeNodes = "three nodes"
	partKill       = "kill"
	partStop       = "stop"
)

const (
	fetchBytes = 50_000_000
	// To compare with the speed of the disk itself, readSample bytes of files are read in steps of readStep.
	readStep   = 1 << 20
	readSample = 1_000_000_000
	// readerSeconds is how long the producer runs beside the reader.
	readerSeconds = 10
)

// consume reads a topic from its start to its current end, and counts the records in m.
func consume(ctx context.Context, c *Cluster, topic string, m *meter, progress func(share float64)) error {
	cl, err := connect(c, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxBytes(fetchBytes))
	if err != nil {
		return err
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return fmt.Errorf("ask for the end of topic %s: %w", topic, err)
	}
	var total int64
	ends.Each(func(end kadm.ListedOffset) { total += end.Offset })
	if err := poll(ctx, cl, total, m, progress); err != nil {
		return fmt.Errorf("read topic %s: %w", topic, err)
	}
	return nil
}

// poll receives a number of records, and counts them in m.
func poll(ctx context.Context, cl *kgo.Client, total int64, m *meter, progress func(share float64)) error {
	for done := int64(0); done < total; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		var records, bytes int64
		fetches.EachRecord(func(record *kgo.Record) {
			records++
			bytes += int64(len(record.Value))
		})
		done += records
		m.records.Add(records)
		m.bytes.Add(bytes)
		progress(float64(done) / float64(total))
	}
	return nil
}

// read measures how fast a whole topic is read.
func (r *run) read(ctx context.Context, c *Cluster, topic, part string) error {
	f, err := r.readFigures(ctx, c, topic, part)
	if err != nil {
		return err
	}
	return r.report(f)
}

func (r *run) readFigures(ctx context.Context, c *Cluster, topic, part string) (measurement, error) {
	m := newMeter(r.kernel, r.subject(c))
	f := measurement{part: part, started: time.Now(), config: r.config}
	if err := m.start(ctx); err != nil {
		return f, err
	}
	defer m.abandon()
	if err := consume(ctx, c, topic, m, func(share float64) { r.reportProgress("read "+part, share) }); err != nil {
		return f, err
	}
	var err error
	f.figures, err = m.end(ctx)
	f.timeline = m.Timeline()
	return f, err
}

// catchUp measures how fast an existing topic is read: from memory, while a producer writes, and from disk.
func (r *run) catchUp(ctx context.Context) error {
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.checkSpace(r.config); err != nil {
		return err
	}
	topic := r.topicName(r.config.ID)
	if err := r.prefill(ctx, instance, r.spec(topic, r.config, len(instance.Nodes))); err != nil {
		return err
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	if err := r.read(ctx, instance.Cluster, topic, partMemory); err != nil {
		return err
	}
	err = r.withTopic(ctx, nil, func(c *Cluster, written string) error { return r.readWhileProducing(ctx, c, topic, written) })
	if err != nil {
		return err
	}
	if err := r.readCold(ctx, instance, topic); err != nil {
		return err
	}
	return deleteTopic(ctx, instance.Cluster, topic)
}

// prefill creates a topic and writes the workload's DataBytes to it.
func (r *run) prefill(ctx context.Context, instance *clusterInstance, spec topicSpec) error {
	if _, err := createTopic(ctx, instance.Cluster, spec); err != nil {
		return err
	}
	config := r.config
	config.Rate = 0
	p, err := newProducer(instance.Cluster, spec.name, config)
	if err != nil {
		return err
	}
	defer p.Close()
	const steps = 100
	for step := range steps {
		r.reportProgress("fill", float64(step)/steps)
		if err := p.Warm(ctx, config.DataBytes/int64(config.RecordBytes)/steps); err != nil {
			return err
		}
	}
	return nil
}

// readCold measures how fast the topic is read with empty caches, and how fast the disk reads the files themselves.
func (r *run) readCold(ctx context.Context, instance *clusterInstance, topic string) error {
	if runtime.GOOS != "linux" {
		return r.fail(partCold, "files can be removed from the page cache only on Linux")
	}
	if stela, ok := r.peer.System.(*Stela); ok && stela.Profiles != "" {
		return r.fail(partCold, "restarting the nodes would replace their profiles; run it without --profile")
	}
	if err := errors.Join(r.emptyCaches(ctx, instance, topic), r.waitForIdleDisk(ctx)); err != nil {
		return err
	}
	r.reportProgress("read the files", 0)
	disk, err := readFiles(instance.Nodes[0].Data)
	if err != nil {
		return err
	}
	if err := errors.Join(evictFiles(instance.dir), r.waitForIdleDisk(ctx)); err != nil {
		return err
	}
	f, err := r.readFigures(ctx, instance.Cluster, topic, partCold)
	if err != nil {
		return err
	}
	f.figures[FigureColdDisk] = disk
	return r.report(f)
}

// readFiles reads the large files below a directory, one after the other, and returns the speed in MB/s.
func readFiles(folder string) (float64, error) {
	var bytes int64
	buffer := make([]byte, readStep)
	start := time.Now()
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		// The running node may delete files at any time, so errors are ignored until a file is open.
		if err != nil || !entry.Type().IsRegular() || bytes >= readSample {
			return nil
		}
		info, err := entry.Info()
		if err != nil || info.Size() < readStep {
			return nil
		}
		file, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer file.Close()
		for bytes < readSample {
			n, err := file.Read(buffer)
			bytes += int64(n)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("read %s: %w", path, err)
			}
		}
		return nil
	})
	return float64(bytes) / megabyte / time.Since(start).Seconds(), err
}

// readWhileProducing reads a topic over and over for as long as a producer writes to another one.
// The latencies and errors are the producer's, and all other figures refer to the records read.
func (r *run) readWhileProducing(ctx context.Context, c *Cluster, topic, written string) error {
	config := r.config
	config.Records = int64(config.Rate * readerSeconds)
	if r.Quick {
		config.Records /= quickShare
	}
	p, err := newProducer(c, written, config)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Warm(ctx, int64(config.Rate)); err != nil {
		return err
	}
	produced := newMeter(r.kernel, subject{})
	f, err := r.measure(ctx, c, func(m *meter) error {
		reading, cancel := context.WithCancel(ctx)
		var failure error
		var reader sync.WaitGroup
		reader.Go(func() { // cancel stops it
			for reading.Err() == nil && failure == nil {
				if err := consume(reading, c, topic, m, func(float64) {}); reading.Err() == nil {
					failure = err
				}
			}
		})
		err := p.Run(ctx, produced, func(sent int64) { r.reportProgress("read "+partProducing, float64(sent)/float64(config.Records)) })
		cancel()
		reader.Wait()
		return errors.Join(err, failure)
	})
	if err != nil {
		return err
	}
	f.part, f.latency = partProducing, produced.latency.Distribution()
	f.figures[FigureErrors] = float64(produced.errors.Load())
	latencyFigures(f.figures, f.latency)
	return r.report(f)
}
