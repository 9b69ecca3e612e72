package clients

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testbucket"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	smallDiskBytes    = 256 << 20 // sixteen of the smallest segments
	historyPartitions = 6
	historyValueBytes = 16 << 10
	recordsPerDisk    = smallDiskBytes / historyValueBytes
	// localEvery is how many tiered records are written for each local one. Every segment thus has records that stay.
	localEvery = 100

	tieredTopic, localTopic, probeTopic = "tiered", "local", "probe"
)

// TestBeyondTheDisks writes ten times the size of the nodes' disks while nodes and the bucket are killed.
func TestBeyondTheDisks(t *testing.T) {
	classes, kcatPath := javaClient(t, newestKafka, "Print"), kcat(t)
	bucket, weed := testbucket.StartSeaweedFS(t)
	h := newHistory(t, bucket)
	for node := 1; node <= nodes; node++ {
		h.write(recordsPerDisk)
		h.Kill(node)
		h.write(recordsPerDisk)
		h.Start(node)
		h.write(recordsPerDisk / 2)
		h.AwaitReady()
	}

	weed.Kill()
	h.fillDisks()
	h.Kill(1)
	h.check(weed.Start(t.Context()))
	h.write(recordsPerDisk)
	h.Start(1) // Its disk is full of records that the others have tiered since.
	h.write(10*recordsPerDisk - h.sent[tieredTopic])
	h.Eventually("all records are acknowledged", h.client.Flush)
	h.AwaitReady()

	readAll := func() {
		for _, topic := range []string{tieredTopic, localTopic} {
			h.read(topic, "java", "-cp", classes, "Print", bootstrap(h.Cluster), topic)
			h.read(topic, kcatPath, "-C", "-b", bootstrap(h.Cluster), "-t", topic, "-o", "beginning", "-e", "-q",
				"-X", "check.crcs=true", "-X", "auto.offset.reset=error", "-X", "queued.max.messages.kbytes=1000000", "-f", `%p %o %T %k %s\n`)
		}
	}
	readAll()
	h.replace(2)
	readAll()
	h.CheckRunning()
}

// A history is a cluster on small disks, with topics whose records follow from their numbers.
type history struct {
	*testcluster.Cluster

	t      *testing.T
	client *kgo.Client
	began  time.Time
	text   []byte         // Each value is a part of it.
	sent   map[string]int // by topic
	slots  chan struct{}  // has an element for each record in flight
}

func newHistory(t *testing.T, bucket testbucket.Bucket) *history {
	c := testcluster.New(t, nodes, "--tier", bucket.URL("tier"), "--data-shards", "3", "--spread-leaders", "--segment-bytes", "16MiB", "--heartbeat", "2s")
	c.Env = append(process.Environment(), bucket.Env()...)
	random := make([]byte, 16<<20)
	rand.NewChaCha8([32]byte{}).Read(random)
	h := &history{Cluster: c, t: t, began: time.Now(), text: base64.StdEncoding.AppendEncode(nil, random), sent: map[string]int{}, slots: make(chan struct{}, 256)}
	for node := 1; node <= nodes; node++ {
		h.mount(node)
	}
	c.StartAll()
	var err error
	h.client, err = kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond), kgo.AlwaysRetryEOF(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }))
	h.check(err)
	t.Cleanup(h.client.Close)
	tiered := map[string]*string{"remote.storage.enable": new("true"), "local.retention.bytes": new("1048576")}
	for topic, configs := range map[string]map[string]*string{localTopic: nil, tieredTopic: tiered, probeTopic: tiered} {
		c.Eventually("create "+topic, func(ctx context.Context) error {
			if _, err := kadm.NewClient(h.client).CreateTopic(ctx, historyPartitions, nodes, configs, topic); !errors.Is(err, kerr.TopicAlreadyExists) {
				return err
			}
			return nil
		})
	}
	return h
}

func (h *history) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// mount gives a node an empty disk, which hides any earlier one.
func (h *history) mount(node int) {
	h.check(os.MkdirAll(h.Directory(node), 0o700))
	if err := syscall.Mount("tmpfs", h.Directory(node), "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", smallDiskBytes)); err != nil {
		h.t.Fatalf("mount a small disk: %v; run 'make small-disks'", err)
	}
	h.t.Cleanup(func() {
		h.Kill(node)
		h.check(syscall.Unmount(h.Directory(node), syscall.MNT_DETACH))
	})
}

// usedPercent returns how full each disk is.
func (h *history) usedPercent() (used []uint64) {
	for node := 1; node <= nodes; node++ {
		var disk syscall.Statfs_t
		h.check(syscall.Statfs(h.Directory(node), &disk))
		used = append(used, 100-100*disk.Bavail/disk.Blocks)
	}
	return used
}

func (h *history) logf(format string, args ...any) {
	h.t.Helper()
	h.t.Logf("%3.0f s, disks %v %% full: %s", time.Since(h.began).Seconds(), h.usedPercent(), fmt.Sprintf(format, args...))
}

func (h *history) record(topic string, number int) *kgo.Record {
	return &kgo.Record{
		Topic: topic, Partition: int32(number % historyPartitions), Key: fmt.Append(nil, topic, number),
		Value:     h.text[number*(historyValueBytes+1)%(len(h.text)-historyValueBytes):][:historyValueBytes],
		Timestamp: h.began.Add(time.Duration(number) * 100 * time.Microsecond),
	}
}

// send produces the next record. The caller has taken a slot.
func (h *history) send() {
	topic := tieredTopic
	if h.sent[localTopic] < h.sent[tieredTopic]/localEvery {
		topic = localTopic
	}
	h.client.Produce(context.WithoutCancel(h.t.Context()), h.record(topic, h.sent[topic]), func(_ *kgo.Record, err error) {
		if <-h.slots; err != nil && h.t.Context().Err() == nil {
			h.t.Errorf("produce to %s: %v", topic, err)
		}
	})
	h.sent[topic]++
}

// write adds records to the tiered topic. The last ones are still in flight when it returns.
func (h *history) write(records int) {
	for end := h.sent[tieredTopic] + records; h.sent[tieredTopic] < end; h.send() {
		select {
		case h.slots <- struct{}{}:
		case <-time.After(testcluster.Timeout):
			h.CheckRunning()
			h.t.Fatalf("the nodes accept nothing after %v records; their disks are %v %% full", h.sent, h.usedPercent())
		}
	}
	h.logf("sent %d MiB", h.sent[tieredTopic]*historyValueBytes>>20)
}

// fillDisks writes until the nodes reject records for lack of space.
func (h *history) fillDisks() {
	probe, err := kgo.NewClient(kgo.SeedBrokers(h.Brokers()...), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	h.check(err)
	defer probe.Close()
	h.Eventually("a disk is full", func(ctx context.Context) error {
		for len(h.slots) < cap(h.slots) {
			h.slots <- struct{}{}
			h.send()
		}
		if err := probe.ProduceSync(ctx, &kgo.Record{Topic: probeTopic, Value: h.text[:256<<10]}).FirstErr(); !errors.Is(err, kerr.KafkaStorageError) {
			return errors.Join(err, fmt.Errorf("the disks are %v %% full", h.usedPercent()))
		}
		return nil
	})
	h.logf("without the bucket, the nodes reject records")
}

// read checks that a program prints exactly the records of a topic.
func (h *history) read(topic, program string, args ...string) {
	ctx, cancel := context.WithTimeout(h.t.Context(), smokeTimeout)
	defer cancel()
	cmd, problems := exec.CommandContext(ctx, program, args...), &bytes.Buffer{}
	cmd.Stderr = problems
	out, err := cmd.StdoutPipe()
	h.check(err)
	h.check(cmd.Start())
	if err = h.compare(topic, out); err != nil {
		cancel()
	}
	if err = errors.Join(err, cmd.Wait()); err != nil {
		h.t.Fatalf("%s reads topic %s: %v\n%s", program, topic, err, problems)
	}
	h.logf("%s has read the %d records of topic %s", program, h.sent[topic], topic)
}

func (h *history) compare(topic string, printed io.Reader) error {
	offsets, count, lines := map[int]int{}, 0, bufio.NewScanner(printed)
	lines.Buffer(make([]byte, 1<<20), 0)
	for want := []byte(nil); lines.Scan(); count++ {
		field, _, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		partition, _ := strconv.Atoi(string(field))
		r := h.record(topic, offsets[partition]*historyPartitions+partition)
		want = fmt.Appendf(want[:0], "%d %d %d %s %s", partition, offsets[partition], r.Timestamp.UnixMilli(), r.Key, r.Value)
		if !bytes.Equal(lines.Bytes(), want) {
			return fmt.Errorf("got %.80q, want %.80q", lines.Bytes(), want)
		}
		offsets[partition]++
	}
	if count != h.sent[topic] {
		return errors.Join(lines.Err(), fmt.Errorf("got %d of %d records", count, h.sent[topic]))
	}
	return lines.Err()
}

func (h *history) metric(node int, name string) float64 {
	text, err := testcluster.Get(h.t.Context(), h.Security, h.HTTP(node)+"/metrics")
	h.check(err)
	found := regexp.MustCompile(`(?m)^` + name + `(?:\{.*\})? (\S+)$`).FindSubmatch(text)
	if found == nil {
		h.t.Fatalf("node %d has no metric %s", node, name)
	}
	value, err := strconv.ParseFloat(string(found[1]), 64)
	h.check(err)
	return value
}

// replace starts a node on a new disk, and waits until it serves a part of the tiered topic.
func (h *history) replace(node int) {
	h.Kill(node)
	h.mount(node)
	h.StartAll()
	h.Eventually("the new node leads", func(ctx context.Context) error {
		topics, err := kadm.NewClient(h.client).ListTopics(ctx, tieredTopic)
		if !slices.ContainsFunc(topics[tieredTopic].Partitions.Sorted(), func(p kadm.PartitionDetail) bool { return int(p.Leader) == node }) {
			return errors.Join(err, errors.New("other nodes lead all partitions"))
		}
		return nil
	})
	copied := int(h.metric(node, "stela_log_written_bytes_total"))
	if copied < h.sent[localTopic]*historyValueBytes || copied > smallDiskBytes {
		h.t.Errorf("the new node has written %d bytes, want the local topic and at most one disk", copied)
	}
	if cold := h.metric(node, "stela_tier_downloaded_bytes_total"); cold > 0 {
		h.t.Errorf("the new node has downloaded %.0f cold bytes", cold)
	}
	h.logf("node %d was replaced, and has copied %d MiB", node, copied>>20)
}
