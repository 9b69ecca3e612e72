package link

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/schemas/evolution"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// A move has two nodes of Stela in virtual time. The tests with Kafka are in tests/clients.
type move struct {
	*testing.T
	from, to *side
	config   Config
}

type side struct {
	*cluster
	t       *testing.T
	nodes   *testcluster.Virtual
	options []kgo.Opt // of new clients
}

func testMove(t *testing.T, test func(*move)) {
	bubble.Test(t, func(t *testing.T) {
		m := &move{T: t, from: newSide(t, "1000"), to: newSide(t, "168")}
		m.config = Config{Source: m.from.client(), Target: m.to.client()}
		test(m)
	})
}

func newSide(t *testing.T, retentionHours string) *side {
	s := &side{t: t, nodes: testcluster.NewVirtual(t, 1, func(config *server.Config) {
		config.BrokerConfigs = map[string]string{"log.retention.hours": retentionHours}
		config.ParseSchema = evolution.Parse
	})}
	s.cluster = newCluster("a cluster", s.client())
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *side) client(extra ...kgo.Opt) *kgo.Client {
	options, err := s.nodes.ClientConfig().KafkaOptions()
	check(s.t, err)
	cl, err := kgo.NewClient(slices.Concat(options, s.options, extra, []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner())})...)
	check(s.t, err)
	s.t.Cleanup(cl.Close)
	return cl
}

// create takes configs as name=value.
func (s *side) create(topic string, configs ...string) {
	s.t.Helper()
	set := map[string]*string{}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		set[name] = &value
	}
	_, err := s.admin.CreateTopic(s.t.Context(), 1, 1, set, topic)
	check(s.t, err)
	time.Sleep(100 * time.Millisecond)
}

// produce writes one batch, with a record for each letter as its key.
func produce(cl *kgo.Client, topic, keys string) error {
	var records []*kgo.Record
	for key := range strings.SplitSeq(keys, "") {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(strings.Repeat(key, 100)), Headers: []kgo.RecordHeader{{Key: key}}})
	}
	return cl.ProduceSync(context.Background(), records...).FirstErr()
}

func (s *side) write(topic, keys string) {
	s.t.Helper()
	check(s.t, produce(s.kafka, topic, keys))
}

// place appends records with chosen offsets to a closed topic. A space leaves a gap.
func (s *side) place(topic, keys string) {
	s.t.Helper()
	writer := placed.NewWriter(s.kafka)
	found, err := writer.Partitions(s.t.Context(), topic)
	check(s.t, err)
	p := found[topic][0]
	for i, key := range []byte(keys) {
		if key != ' ' {
			p.Add(&placed.Record{Offset: p.End() + int64(i), Timestamp: 1, Key: []byte{key}, Value: []byte{key}})
		}
	}
	check(s.t, writer.Flush(s.t.Context(), p))
}

func offsetOf(topic string, at int64) (offsets kadm.Offsets) {
	offsets.Add(kadm.Offset{Topic: topic, At: at, LeaderEpoch: 7, Metadata: fmt.Sprint("at ", at)})
	return offsets
}

func (s *side) trim(topic string, start int64) {
	s.t.Helper()
	deleted, err := s.admin.DeleteRecords(s.t.Context(), offsetOf(topic, start))
	check(s.t, cmp.Or(err, deleted.Error()))
}

func (s *side) commit(group, topic string, at int64) {
	s.t.Helper()
	check(s.t, s.admin.CommitAllOffsets(s.t.Context(), group, offsetOf(topic, at)))
}

func (s *side) wantOffset(group, topic string, at int64) kadm.Offset {
	s.t.Helper()
	offsets, err := s.admin.FetchOffsets(s.t.Context(), group)
	if got := offsets[topic][0]; err != nil || got.At != at {
		s.t.Errorf("group %s is at %d, want %d: %v", group, got.At, at, err)
	}
	return offsets[topic][0].Offset
}

// describe returns nil if the topic does not exist.
func (s *side) describe(name string) *topic {
	found, err := s.catalog(s.t.Context())
	check(s.t, err)
	topics := found.selected(func(topic string) bool { return topic == name })
	s.listStarts(s.t.Context(), topics)
	s.listEnds(s.t.Context(), topics)
	s.describeConfigs(s.t.Context(), topics)
	return found.topics[name]
}

// contents decodes with franz-go, which the copier does not.
func (s *side) contents(topic string) string {
	var text strings.Builder
	for _, p := range s.describe(topic).partitions {
		fmt.Fprintln(&text, "partition", p.number, "from", p.start, "to", p.end)
		all := &scan{position: position{p.location, p.start}, end: math.MaxInt64, visit: func(r *kgo.Record) {
			fmt.Fprintf(&text, "%d %d %d %q %q %q\n", r.Offset, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), r.Key, r.Value, r.Headers)
		}}
		s.scan(s.t.Context(), all)
		check(s.t, all.err)
	}
	return text.String()
}

// settle gives a running link a few rounds.
func settle() { time.Sleep(3 * roundInterval) }

// process returns a link with its own clients, because a link that ends breaks their connections.
func (m *move) process() *Link {
	config := m.config
	config.Source, config.Target = m.from.client(), m.to.client()
	return New(config)
}

// run starts a link, and lets it settle.
func (m *move) run() (stop func()) {
	ctx, cancel := context.WithCancel(m.Context())
	var running sync.WaitGroup
	l := m.process()
	running.Go(func() { l.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	m.Cleanup(stop)
	settle()
	return stop
}

func (m *move) runBriefly() { m.run()() }

func (m *move) promote(topics ...string) error {
	ctx, cancel := context.WithTimeout(m.Context(), 5*time.Second)
	defer cancel()
	_, err := m.process().Promote(ctx, PromoteOptions{Topics: topics, Idle: time.Second})
	return err
}

func (m *move) wantEqual(topics ...string) {
	m.Helper()
	for _, topic := range topics {
		if got, want := m.to.contents(topic), m.from.contents(topic); got != want {
			m.Errorf("the copy of %s has\n%swant\n%s", topic, got, want)
		}
	}
}

// wantStatus compares the state of a topic or a group, and a part of its problem.
func (m *move) wantStatus(name string, state any, problem string) {
	m.Helper()
	status, err := New(m.config).Status(m.Context())
	check(m.T, err)
	matches := func(got string) bool { return strings.Contains(got, problem) && (got == "") == (problem == "") }
	if !slices.ContainsFunc(status.Topics, func(t TopicStatus) bool { return t.Topic == name && t.State == state && matches(t.Problem) }) &&
		!slices.ContainsFunc(status.Groups, func(g GroupStatus) bool { return g.Group == name && g.State == state && matches(g.Problem) }) {
		m.Errorf("want %s to be %s with the problem %q, got %+v", name, state, problem, status)
	}
}

func (m *move) wantError(err error, text string) {
	m.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		m.Errorf("got the error %v, want %q", err, text)
	}
}
