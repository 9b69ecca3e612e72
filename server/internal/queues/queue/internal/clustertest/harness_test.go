package clustertest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	topic      = "jobs"
	deadTopic  = "dlq.jobs"
	lockLength = 30 * time.Second
)

// A fixture is a cluster with one queue on a topic of one partition.
type fixture struct {
	*testcluster.Virtual

	t        *testing.T
	client   *client.Client
	kafka    *kgo.Client
	admin    *kadm.Client
	producer *client.Producer
	queue    *client.Queue
}

// withQueue runs a test in virtual time. The queue's configs are given as name=value.
func withQueue(t *testing.T, nodes int, configs []string, test func(*fixture), adjust ...func(*server.Config)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{Virtual: testcluster.NewVirtual(t, nodes, adjust...), t: t}
		f.client = f.connect(f.ClientConfig())
		options, err := f.ClientConfig().KafkaOptions()
		f.check(err)
		f.kafka, err = kgo.NewClient(options...)
		f.check(err)
		defer f.kafka.Close()
		f.producer, err = f.client.Producer(client.ProducerConfig{})
		f.check(err)
		defer f.producer.Close()
		f.admin, f.queue = kadm.NewClient(f.kafka), f.client.Queue("q")
		f.check(f.client.CreateTopics(t.Context(), client.Topic{Name: topic, Partitions: 1}))
		config := client.QueueConfig{Topics: []string{topic}, DeadLetters: deadTopic, Configs: map[string]string{"share.retry.backoff.ms": "0", "share.delays.enable": "false"}}
		for _, setting := range configs {
			name, value, _ := strings.Cut(setting, "=")
			config.Configs[name] = value
		}
		_, err = f.queue.Declare(t.Context(), config)
		f.check(err)
		test(f)
	})
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) connect(config client.Config) *client.Client {
	f.t.Helper()
	c, err := client.New(config)
	f.check(err)
	f.t.Cleanup(c.Close)
	return c
}

// send produces values. The key of each is its first letter.
func (f *fixture) send(values ...string) {
	f.t.Helper()
	var records []*client.Record
	for _, value := range values {
		records = append(records, &client.Record{Topic: topic, Key: []byte(value[:1]), Value: []byte(value)})
	}
	f.check(f.producer.Produce(f.t.Context(), records...))
}

// expect receives exactly these values within a second, and returns their receipts.
func (f *fixture) expect(want ...string) (receipts []string) {
	f.t.Helper()
	messages, err := f.queue.Receive(f.t.Context(), topic, 100, time.Second)
	f.check(err)
	var got []string
	for i := range messages {
		got, receipts = append(got, string(messages[i].Value)), append(receipts, messages[i].Receipt)
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("got %.20q, want %.20q", got, want)
	}
	return receipts
}

func (f *fixture) acknowledge(outcomes client.Outcomes) {
	f.t.Helper()
	if stale, err := f.queue.Acknowledge(f.t.Context(), topic, outcomes); err != nil || len(stale) > 0 {
		f.t.Fatalf("stale: %v, %v", stale, err)
	}
}

// status describes the queue after its background work has had time.
func (f *fixture) status() client.QueueStatus {
	f.t.Helper()
	time.Sleep(3 * time.Second)
	status, err := f.queue.Describe(f.t.Context())
	f.check(err)
	return status
}

func (f *fixture) letters() (letters []client.Record) {
	f.t.Helper()
	time.Sleep(3 * time.Second)
	end, err := f.client.EndOffsets(f.t.Context(), deadTopic)
	f.check(err)
	f.check(f.client.Replay(f.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		letters = append(letters, r)
		return nil
	}}))
	return letters
}

// trim removes the records before an offset, as retention would.
func (f *fixture) trim(before int64) {
	f.t.Helper()
	results, err := f.admin.DeleteRecords(f.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: before}}})
	f.check(err)
	f.check(results.Error())
}

func (f *fixture) leader() int {
	f.t.Helper()
	metadata, err := f.admin.Metadata(f.t.Context(), topic)
	f.check(err)
	return int(metadata.Topics[topic].Partitions[0].Leader)
}
