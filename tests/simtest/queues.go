package simtest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	jobTopic      = "jobs"
	jobPartitions = 2
	letterTopic   = "dlq.jobs"

	// The queues of the jobs. Workers use HTTP, except those of kafkaQueue.
	plainQueue   = "plain"
	orderedQueue = "ordered" // with delays and order per key
	kafkaQueue   = "shared"
	// idleQueue has no workers, so retention removes the records of its topic.
	idleQueue = "idle"

	// unwantedType is that of the jobs that only plainQueue delivers.
	unwantedType = "unwanted"

	jobLock       = 4 * time.Second
	jobBackoff    = 2 * time.Second
	jobDeliveries = 3
)

var jobQueues = []string{plainQueue, orderedQueue, kafkaQueue}

// An outcome of a delivery, in the words of the HTTP API.
const (
	accept  = "accept"
	release = "release"
	reject  = "reject"
)

func (w *Workload) stela() *client.Client {
	c, err := client.New(client.Config{
		Brokers: w.brokers, HTTP: w.httpAddresses,
		Dial: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) },
	})
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return c
}

// bareQueue has Kafka's defaults. A further topic would move partitions to other shards, and so change
// what the saved seeds do.
func bareQueue(topic string) client.QueueConfig {
	return client.QueueConfig{Topics: []string{topic}, DeadLetters: client.NoDeadLetters, Unset: []string{
		"share.retry.backoff.ms", "share.delays.enable", "share.retention.hold.enable", "share.isolation.level",
	}}
}

// createQueues creates the queues, once their topics exist.
func (w *Workload) createQueues(ctx context.Context) error {
	c := w.stela()
	defer c.Close()
	_, err := c.Queue(idleQueue).Declare(ctx, bareQueue(trimmedTopic))
	for _, name := range jobQueues {
		ordered := strconv.FormatBool(name == orderedQueue)
		configs := map[string]string{
			"share.record.lock.duration.ms": fmt.Sprint(jobLock.Milliseconds()), "share.retry.backoff.ms": fmt.Sprint(jobBackoff.Milliseconds()),
			"share.delivery.count.limit": fmt.Sprint(jobDeliveries), "share.delays.enable": ordered, "share.key.order.enable": ordered,
		}
		if w.seed >= firstGatheringSeed && name != plainQueue {
			configs["share.event.types"] = "wanted"
		}
		_, failure := c.Queue(name).Declare(ctx, client.QueueConfig{Topics: []string{jobTopic}, DeadLetters: letterTopic, Configs: configs})
		err = errors.Join(err, failure)
	}
	return err
}

// startQueues starts the producer and the workers. They rest between the episodes, and do not draw
// from w.random, which would change what the saved seeds do.
func (w *Workload) startQueues(ctx context.Context) {
	random := func(n int) *rand.Rand { return rand.New(rand.NewPCG(w.seed, uint64(300+n))) }
	w.run(func() { w.sendJobs(ctx, random(0)) })
	for i, name := range []string{plainQueue, plainQueue, orderedQueue, orderedQueue, kafkaQueue} {
		w.run(func() { w.work(ctx, name, random(1+i), w.awaitEpisode) })
	}
}

// awaitEpisode pauses while the workload is calm, and reports whether the client should go on.
func (w *Workload) awaitEpisode(ctx context.Context) bool {
	for !w.busy.Load() && sleep.For(ctx, 5*time.Second) == nil {
		continue
	}
	return ctx.Err() == nil
}

// A webClient makes single attempts at random nodes, so that the history knows when each began.
type webClient struct {
	http.Client

	addresses []string
	random    *rand.Rand
}

func (w *Workload) webClient(random *rand.Rand) *webClient {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) }}
	return &webClient{http.Client{Transport: transport, Timeout: 15 * time.Second}, w.httpAddresses, random}
}

// post returns the status of the response, or 0 if there is none.
func (c *webClient) post(ctx context.Context, path, mediaType string, body []byte, result any) int {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.addresses[c.random.IntN(len(c.addresses))]+path, bytes.NewReader(body))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	request.Header.Set("Content-Type", mediaType)
	response, err := c.Do(request)
	if err != nil {
		return 0
	}
	defer func() { _ = response.Body.Close() }()
	if json.NewDecoder(response.Body).Decode(result) != nil {
		return 0
	}
	return response.StatusCode
}

// sendJobs writes a few jobs at a time. The final check reads the topic, so outcomes do not matter.
func (w *Workload) sendJobs(ctx context.Context, random *rand.Rand) {
	c := w.webClient(random)
	defer c.CloseIdleConnections()
	for w.awaitEpisode(ctx) && sleep.For(ctx, time.Duration(random.Int64N(int64(6*time.Second)))) == nil {
		var lines []byte
		for range 1 + random.IntN(4) {
			headers := ""
			if random.IntN(4) == 0 {
				headers = fmt.Sprintf(`{"name":"deliver-at","value":"%d"}`, time.Now().UnixMilli()+random.Int64N(15_000))
			}
			if w.seed >= firstGatheringSeed {
				headers = strings.TrimPrefix(fmt.Sprintf(`%s,{"name":"ce_type","value":%q}`, headers, []string{"wanted", "wanted", unwantedType}[random.IntN(3)]), ",")
			}
			lines = fmt.Appendf(lines, `{"key":"k%d","value":"job","headers":[%s]}`+"\n", random.IntN(8), headers)
		}
		c.post(ctx, "/v1/topics/"+jobTopic+"/records", "application/jsonl", lines, new(any))
	}
}

// A worker speaks one of the two protocols.
type worker interface {
	receive(ctx context.Context) []*jobDelivery
	// acknowledge sends the outcomes of the last receive, and marks those that are confirmed.
	acknowledge(ctx context.Context, deliveries []*jobDelivery)
	close()
}

// work takes jobs while goOn says so. It sometimes lets their locks time out, and acknowledges them
// all the same.
func (w *Workload) work(ctx context.Context, queue string, random *rand.Rand, goOn func(context.Context) bool) {
	var k worker = &webWorker{w.webClient(random), "/v1/topics/" + jobTopic + "/queues/" + queue}
	if queue == kafkaQueue {
		k = w.newShareWorker(random)
	}
	defer k.close()
	for goOn(ctx) {
		asked := time.Now()
		deliveries := k.receive(ctx)
		received := time.Now()
		busy := time.Duration(random.Int64N(int64(jobLock / 2)))
		if random.IntN(8) == 0 {
			busy += jobLock + jobBackoff
		}
		_ = sleep.For(ctx, busy) // After Stop, the deliveries are recorded with an unknown outcome.
		for _, d := range deliveries {
			d.asked, d.received, d.answered = asked, received, time.Now()
			d.outcome = []string{accept, accept, accept, accept, accept, release, release, reject}[random.IntN(8)]
		}
		if len(deliveries) > 0 {
			k.acknowledge(ctx, deliveries)
			w.history.Delivered(queue, deliveries)
		}
	}
}

type webWorker struct {
	client *webClient
	path   string
}

func (k *webWorker) close() { k.client.CloseIdleConnections() }

func (k *webWorker) receive(ctx context.Context) (deliveries []*jobDelivery) {
	var body struct {
		Messages []struct {
			Partition  int32
			Offset     int64
			Deliveries int
			Receipt    string
		}
	}
	k.client.post(ctx, k.path+"/receive?limit=5&wait=4", "application/json", nil, &body)
	for _, m := range body.Messages {
		deliveries = append(deliveries, &jobDelivery{at: recordPosition{m.Partition, m.Offset}, count: m.Deliveries, receipt: m.Receipt})
	}
	return deliveries
}

func (k *webWorker) acknowledge(ctx context.Context, deliveries []*jobDelivery) {
	outcomes := map[string][]string{}
	for _, d := range deliveries {
		outcomes[d.outcome] = append(outcomes[d.outcome], d.receipt)
	}
	request, _ := json.Marshal(outcomes) // Strings always marshal.
	var body struct{ Stale, Unconfirmed []string }
	status := k.client.post(ctx, k.path+"/acknowledge", "application/json", request, &body)
	for _, d := range deliveries {
		listed := slices.Contains(body.Stale, d.receipt) || slices.Contains(body.Unconfirmed, d.receipt)
		if status == http.StatusOK || len(body.Stale)+len(body.Unconfirmed) > 0 && !listed {
			d.confirmed = time.Now()
		}
	}
}

// A shareWorker opens a share session for each fetch, which replaces the previous one. It sends
// the requests itself, because a consumer that fetches ahead hides when it has asked.
type shareWorker struct {
	client *kgo.Client
	random *rand.Rand
	leader *kgo.Broker
	topic  [16]byte
}

func (w *Workload) newShareWorker(random *rand.Rand) *shareWorker {
	c, err := kgo.NewClient(w.options()...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return &shareWorker{client: c, random: random}
}

func (k *shareWorker) close() { k.client.Close() }

func (k *shareWorker) receive(ctx context.Context) (deliveries []*jobDelivery) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	topics, err := kadm.NewClient(k.client).ListTopics(ctx, jobTopic)
	partition, known := topics[jobTopic].Partitions[k.random.Int32N(jobPartitions)]
	if err != nil || !known || partition.Leader < 0 {
		return nil
	}
	k.leader, k.topic = k.client.Broker(int(partition.Leader)), topics[jobTopic].ID
	in := kmsg.NewPtrShareFetchRequest()
	in.GroupID, in.MemberID, in.MaxWaitMillis, in.MaxRecords = new(kafkaQueue), new("member"), 2000, 8
	in.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: k.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: partition.Partition}}}}
	out, err := in.RequestWith(ctx, k.leader)
	if err != nil || len(out.Topics) == 0 {
		return nil
	}
	for _, r := range out.Topics[0].Partitions[0].AcquiredRecords {
		for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
			deliveries = append(deliveries, &jobDelivery{at: recordPosition{partition.Partition, offset}, count: int(r.DeliveryCount)})
		}
	}
	return deliveries
}

func (k *shareWorker) acknowledge(ctx context.Context, deliveries []*jobDelivery) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	partition := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: deliveries[0].at.partition}
	for _, d := range deliveries {
		partition.AcknowledgementBatches = append(partition.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: d.at.offset, LastOffset: d.at.offset, AcknowledgeTypes: []int8{map[string]int8{accept: 1, release: 2, reject: 3}[d.outcome]},
		})
	}
	in := kmsg.NewPtrShareAcknowledgeRequest()
	in.GroupID, in.MemberID, in.ShareSessionEpoch = new(kafkaQueue), new("member"), 1
	in.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: k.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{partition}}}
	if out, err := in.RequestWith(ctx, k.leader); err == nil && out.ErrorCode == 0 && out.Topics[0].Partitions[0].ErrorCode == 0 {
		for _, d := range deliveries {
			d.confirmed = time.Now()
		}
	}
}
