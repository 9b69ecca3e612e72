package simtest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	workTopic      = "work"
	workPartitions = 6
	workGroup      = "workers"
	streamTopic    = "entities"
	streamCount    = 4

	// The trimmed topic retains trimmedBytes. Writing to it fills segments, which are then removed by
	// retention.
	trimmedTopic = "trimmed"
	trimmedBytes = 1 << 20
	fillerBytes  = 256 << 10
)

// Workload runs the clients: producers, a reader, a consumer group that commits offsets, and appenders that
// compete for the versions of a few streams.
type Workload struct {
	history       *History
	network       network.Network
	brokers       []string // Kafka addresses
	httpAddresses []string // HTTP addresses
	stop          context.CancelFunc
	group         sync.WaitGroup
	random        func() *rand.Rand
	seed          uint64
	busy          atomic.Bool
	cleaned       []*cleanedQueue
	followerRack  string            // that of node 2
	tierConfigs   map[string]string // nil without a tier
}

// SetBusy switches the clients between many requests per second, for episodes with faults, and a few requests
// per minute.
func (w *Workload) SetBusy(on bool) { w.busy.Store(on) }

// idle pauses between two requests of a client, for at most the given time while the workload is busy.
// Otherwise, the pause is longer, but ends within seconds when the workload becomes busy.
func (w *Workload) idle(ctx context.Context, random *rand.Rand, most time.Duration) error {
	for range 1 + random.IntN(20) {
		if w.busy.Load() {
			return sleep.For(ctx, time.Duration(random.Int64N(int64(most))))
		}
		if err := sleep.For(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

func (w *Workload) options(more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(w.brokers...),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) }),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // an EOF on a new connection means that the node has crashed, not that it has rejected the connection
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
		kgo.RequestTimeoutOverhead(5 * time.Second),
		kgo.ProduceRequestTimeout(5 * time.Second),
		kgo.MetadataMaxAge(time.Minute),
	}, more...)
}

// Create creates the topics. It retries until ctx ends, since the cluster may still be forming.
func (w *Workload) Create(ctx context.Context) error {
	client, err := kgo.NewClient(w.options()...)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	enabled, bytes := "true", fmt.Sprint(trimmedBytes)
	for _, topic := range []struct {
		name    string
		configs map[string]*string
	}{
		{workTopic, nil},
		{streamTopic, map[string]*string{"eventstore.enable": &enabled}},
		{trimmedTopic, map[string]*string{"retention.bytes": &bytes}},
		{compactedTopic, compactedConfigs()},
		{transferTopic, nil},
		{jobTopic, nil},
		// Dead letters have to wait while a node is down, so that leaders change in the meantime.
		{letterTopic, map[string]*string{"errors.deadletterqueue.group.enable": &enabled, "min.insync.replicas": new("3")}},
		{taggedTopic, map[string]*string{"eventstore.tags": &enabled}},
	} {
		name, configs, partitions := topic.name, w.tieredForAdmin(topic.configs), int32(workPartitions)
		switch name {
		case compactedTopic:
			configs = topic.configs
		case taggedTopic, letterTopic:
			partitions = 1
		case jobTopic:
			partitions = jobPartitions
		}
		for {
			response, err := admin.CreateTopic(ctx, partitions, -1, configs, name)
			if err == nil && (response.Err == nil || errors.Is(response.Err, kerr.TopicAlreadyExists)) || errors.Is(err, kerr.TopicAlreadyExists) {
				break
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("create topic %s: %w (last: %w, %w)", name, ctx.Err(), err, response.Err)
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	return w.createQueues(ctx)
}

// Start starts the clients. It returns when each producer has its ID: kgo holds a mutex while it requests
// one, and virtual time stands still while a goroutine waits for a mutex. With a fault at that time, this
// would last forever.
func (w *Workload) Start(producers, appenders int) {
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	var started sync.WaitGroup
	for i := range producers {
		started.Add(1)
		w.run(func() { w.produce(ctx, fmt.Sprint("p", i), started.Done) })
	}
	started.Wait()
	for i := range appenders {
		w.run(func() { w.append(ctx, fmt.Sprint("a", i)) })
	}
	w.run(func() { w.postRecords(ctx) })
	w.run(func() { w.update(ctx) })
	w.run(func() { w.decide(ctx) })
	for i := range 2 {
		w.run(func() { w.transact(ctx, fmt.Sprint("t", i)) })
	}
	w.run(func() { w.followTransfers(ctx) })
	w.run(func() { w.follow(ctx, "follower") })
	w.run(func() { w.consume(ctx) })
	w.startQueues(ctx)
	w.startCleanedQueues(ctx)
}

func (w *Workload) run(f func()) {
	w.group.Go(f) // ends after Stop
}

// Stop stops the clients and waits for them.
func (w *Workload) Stop() {
	w.stop()
	w.group.Wait()
}

// produce sends ascending numbers to random partitions with an idempotent producer. It calls begun after the
// first one.
func (w *Workload) produce(ctx context.Context, name string, started func()) {
	client, err := kgo.NewClient(w.options(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DefaultProduceTopic(workTopic))...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	defer client.Close()
	random := w.random()
	for sequence := 0; ctx.Err() == nil; sequence++ {
		value := fmt.Sprintf("%s %d", name, sequence)
		record := &kgo.Record{Partition: int32(random.IntN(workPartitions)), Value: []byte(value)}
		client.Produce(ctx, record, func(r *kgo.Record, err error) {
			if err == nil {
				w.history.Acked(r.Partition, r.Offset, value)
			}
		})
		if sequence == 0 {
			_ = client.Flush(ctx)
			started()
		}
		if w.idle(ctx, random, 400*time.Millisecond) != nil {
			break
		}
	}
}

// follow reads all partitions from the beginning, from node 2 where it can.
func (w *Workload) follow(ctx context.Context, name string) {
	client, err := kgo.NewClient(w.options(kgo.ConsumePartitions(fromStart()), kgo.FetchMaxWait(5*time.Second), kgo.Rack(w.followerRack))...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	defer client.Close()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			if lost := (*kgo.ErrDataLoss)(nil); errors.As(err, &lost) {
				w.history.Truncated(name, err)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) {
			w.history.Read(name, r.Partition, r.Offset, string(r.Value))
		})
	}
}

func fromStart() map[string]map[int32]kgo.Offset {
	partitions := map[int32]kgo.Offset{}
	for i := range int32(workPartitions) {
		partitions[i] = kgo.NewOffset().At(0)
	}
	return map[string]map[int32]kgo.Offset{workTopic: partitions}
}

// consume is a member of a consumer group that commits its offsets, and leaves and rejoins the group at
// random times.
func (w *Workload) consume(ctx context.Context) {
	random := w.random()
	for ctx.Err() == nil {
		client, err := kgo.NewClient(w.options(kgo.ConsumerGroup(workGroup), kgo.ConsumeTopics(workTopic), kgo.DisableAutoCommit(),
			kgo.SessionTimeout(10*time.Second), kgo.HeartbeatInterval(3*time.Second), kgo.FetchMaxWait(5*time.Second), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		first := map[int32]bool{}
		until := time.Now().Add(time.Duration(10+random.IntN(180)) * time.Second)
		for ctx.Err() == nil && time.Now().Before(until) {
			poll, cancel := context.WithTimeout(ctx, 5*time.Second)
			fetches := client.PollFetches(poll)
			cancel()
			fetches.EachRecord(func(r *kgo.Record) {
				if !first[r.Partition] {
					first[r.Partition] = true
					w.history.Resumed(workGroup, r.Partition, r.Offset)
				}
				w.history.Saw(r.Partition, r.Offset, string(r.Value))
			})
			w.commit(ctx, client, fetches.Records())
		}
		client.Close()
	}
}

// commit sends the request itself. kgo's commit holds a mutex that is also needed to rejoin the group, so
// virtual time could stand still.
func (w *Workload) commit(ctx context.Context, client *kgo.Client, records []*kgo.Record) {
	if len(records) == 0 {
		return
	}
	offsets := map[int32]int64{}
	for _, r := range records {
		offsets[r.Partition] = max(offsets[r.Partition], r.Offset+1)
	}
	topic := kmsg.NewOffsetCommitRequestTopic()
	topic.Topic = workTopic
	for _, partition := range slices.Sorted(maps.Keys(offsets)) {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = partition, offsets[partition]
		topic.Partitions = append(topic.Partitions, p)
	}
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = workGroup
	request.MemberID, request.Generation = client.GroupMetadata()
	request.Topics = append(request.Topics, topic)
	limited, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	response, err := request.RequestWith(limited, client)
	if err != nil {
		return // the outcome is unknown
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				w.history.Committed(workGroup, p.Partition, offsets[p.Partition])
			}
		}
	}
}

// Fill writes about one segment to the trimmed topic and to a temporary topic, so that segments are filled
// and removed. Errors of the requests are ignored.
func (w *Workload) Fill(ctx context.Context, name string) error {
	client, err := kgo.NewClient(w.options(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(30*time.Second), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, _ = admin.CreateTopic(limited, 1, -1, w.tieredForAdmin(nil), name)
	value := make([]byte, fillerBytes)
	for i := range 2 * simSegment / fillerBytes / 3 {
		copy(value, fmt.Sprint(name, " ", i))
		for _, topic := range []string{trimmedTopic, name} {
			client.Produce(limited, &kgo.Record{Topic: topic, Value: value}, nil)
		}
		if i%8 == 7 && client.Flush(limited) != nil {
			break
		}
	}
	_, _ = admin.DeleteTopic(limited, name)
	return nil
}

// leader returns the node that leads the first partition of the trimmed topic.
func (c *Cluster) leader() (int32, error) {
	client, err := kgo.NewClient(c.NewWorkload(nil, 0).options()...)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), recoverWithin)
	defer cancel()
	topics, err := kadm.NewClient(client).ListTopics(ctx, trimmedTopic)
	if err != nil {
		return 0, fmt.Errorf("find the leader: %w", err)
	}
	if id := topics[trimmedTopic].Partitions[0].Leader; id > 0 {
		return id, nil
	}
	return 0, errors.New("the trimmed topic has no leader")
}

// Probe writes a record to every partition. It returns an error if that takes longer than the given time.
func (w *Workload) Probe(ctx context.Context, within time.Duration) error {
	client, err := kgo.NewClient(w.options(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DisableIdempotentWrite())...)
	if err != nil {
		return err
	}
	defer client.Close()
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for _, topic := range []string{trimmedTopic, streamTopic} {
		partitions := int32(workPartitions)
		for i := range partitions {
			if err := client.ProduceSync(limited, &kgo.Record{Topic: topic, Partition: i, Value: []byte("probe")}).FirstErr(); err != nil {
				return fmt.Errorf("no write to %s/%d within %v: %w", topic, i, within, err)
			}
		}
	}
	return nil
}

// append appends events to random streams at the version that it last saw, in competition with the other
// appenders.
func (w *Workload) append(ctx context.Context, name string) {
	random := w.random()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) }}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: 5 * time.Second}
	expected := map[string]string{}
	for number := 0; ctx.Err() == nil; number++ {
		stream := fmt.Sprint("s", random.IntN(streamCount))
		id := fmt.Sprint(name, "-", number)
		if expected[stream] == "" {
			expected[stream] = "none"
		}
		for ctx.Err() == nil { // retry the same event until the outcome is known
			url := fmt.Sprintf("http://%s/v1/topics/%s/streams/%s", w.httpAddresses[random.IntN(len(w.httpAddresses))], streamTopic, stream)
			outcome := w.post(ctx, client, url, expected[stream], id)
			if outcome.version >= 0 && outcome.done {
				w.history.Appended(stream, outcome.version, id)
			}
			if outcome.version >= 0 {
				expected[stream] = fmt.Sprint(outcome.version)
			}
			if w.idle(ctx, random, 600*time.Millisecond) != nil || outcome.done || outcome.conflict {
				break
			}
		}
	}
}

type outcome struct {
	version  int64 // the stream's last version according to the response, or -1
	done     bool
	conflict bool
}

func (w *Workload) post(ctx context.Context, client *http.Client, url, expected, id string) outcome {
	body, _ := json.Marshal([]map[string]any{{"specversion": "1.0", "id": id, "type": "sim.happened.v1", "source": "/sim", "data": map[string]string{"id": id}}})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return outcome{version: -1}
	}
	request.Header.Set("Content-Type", "application/cloudevents-batch+json")
	request.Header.Set("Expected-Version", expected)
	response, err := client.Do(request)
	if err != nil {
		return outcome{version: -1}
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return outcome{version: -1}
	}
	var answer struct {
		LastVersion int64 `json:"lastVersion"`
		Actual      int64 `json:"actual"`
	}
	if json.Unmarshal(text, &answer) != nil {
		return outcome{version: -1}
	}
	switch response.StatusCode {
	case http.StatusCreated, http.StatusOK:
		return outcome{version: answer.LastVersion, done: true}
	case http.StatusConflict:
		return outcome{version: answer.Actual, conflict: true}
	default:
		return outcome{version: -1}
	}
}

// listRetryInterval lies between two attempts to list where partitions end.
const listRetryInterval = 100 * time.Millisecond

// ReadAll reads the final content of the topics, and empties the queues.
func (w *Workload) ReadAll(ctx context.Context) (Final, error) {
	final, err := w.readLogs(ctx)
	if err == nil {
		final.queues, err = w.drainQueues(ctx)
	}
	return final, err
}

func (w *Workload) readLogs(ctx context.Context) (Final, error) {
	final := Final{Partitions: map[int32][]string{}, Streams: map[string][]string{}, Keys: map[string][]KeyUpdate{}}
	client, err := kgo.NewClient(w.options(kgo.ConsumePartitions(fromStart()))...)
	if err != nil {
		return final, err
	}
	defer client.Close()
	ends, err := w.listEnds(ctx, kadm.NewClient(client), workTopic)
	if err != nil {
		return final, err
	}
	left := 0
	ends.Each(func(o kadm.ListedOffset) { left += int(o.Offset) })
	for left > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return final, fmt.Errorf("read all: %d records are missing: %w", left, ctx.Err())
		}
		// The client would fetch the batch again and again. It has no type for this error.
		if err := fetches.Err(); err != nil && strings.Contains(err.Error(), "calculated crc") {
			return final, fmt.Errorf("read all: a node has sent a damaged batch: %w", err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			final.Partitions[r.Partition] = append(final.Partitions[r.Partition], string(r.Value))
			if left--; r.Timestamp.After(final.newest) {
				final.newest = r.Timestamp
			}
		})
	}
	if err := w.readCompacted(ctx, &final); err != nil {
		return final, err
	}
	if err := w.readTransfers(ctx, &final); err != nil {
		return final, err
	}
	if err := w.readDecisions(ctx, &final); err != nil {
		return final, err
	}
	return final, w.readStreams(ctx, streamTopic, final.Streams)
}

// readStreams adds the event ids of a topic's streams to ids, in the order of their versions.
func (w *Workload) readStreams(ctx context.Context, topic string, ids map[string][]string) error {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) }}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: 10 * time.Second}
	for i := range streamCount {
		stream := fmt.Sprint("s", i)
		for {
			url := fmt.Sprintf("http://%s/v1/topics/%s/streams/%s?from=%d&limit=1000", w.httpAddresses[0], topic, stream, len(ids[stream]))
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			if err != nil {
				return err
			}
			response, err := client.Do(request)
			if err != nil {
				return fmt.Errorf("read stream %s: %w", stream, err)
			}
			var events []struct {
				ID string `json:"id"`
			}
			text, err := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if err != nil {
				return fmt.Errorf("read stream %s: %w", stream, err)
			}
			if response.StatusCode == http.StatusNotFound {
				break
			}
			if response.StatusCode != http.StatusOK {
				return fmt.Errorf("read stream %s: status %d: %s", stream, response.StatusCode, text)
			}
			if err := json.Unmarshal(text, &events); err != nil {
				return fmt.Errorf("read stream %s: %w", stream, err)
			}
			if len(events) == 0 {
				break
			}
			for _, event := range events {
				ids[stream] = append(ids[stream], event.ID)
			}
		}
	}
	return nil
}
