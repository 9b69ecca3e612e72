package compat

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/tests/testcluster"
)

// firstRecordTime is the timestamp of the first record.
func firstRecordTime() time.Time { return time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC) }

func must(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func (n *nodes) franz(options ...kgo.Opt) *kgo.Client {
	n.t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(n.Brokers()...), kgo.RecordPartitioner(kgo.ManualPartitioner())}, options...)...)
	must(n.t, "franz-go", err)
	n.t.Cleanup(c.Close)
	return c
}

// fill writes data of every kind that a cluster stores.
func (n *nodes) fill() {
	t := n.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := n.franz()
	admin := kadm.NewClient(c)
	for _, topic := range []struct {
		name       string
		partitions int32
		configs    map[string]string
	}{
		{"codecs", 3, nil},
		{"trimmed", 1, nil},
		{"deleted", 2, nil},
		{"members", 4, nil},
		{"repeated", 1, nil},
		{"dated", 1, map[string]string{"message.timestamp.type": "LogAppendTime", "max.message.bytes": "100000"}},
		{"ledger", 4, map[string]string{"eventstore.enable": "true"}},
	} {
		configs := map[string]*string{}
		if topic.configs["eventstore.enable"] == "" {
			configs["retention.ms"] = new("-1")
		}
		for name, value := range topic.configs {
			configs[name] = &value
		}
		_, err := admin.CreateTopic(ctx, topic.partitions, -1, configs, topic.name)
		must(t, "create "+topic.name, err)
	}
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		producer := n.franz(kgo.ProducerBatchCompression(codec))
		for batch := range 4 {
			var records []*kgo.Record
			for j := range 5 {
				r := &kgo.Record{Topic: "codecs", Partition: int32(batch % 3), Timestamp: firstRecordTime().Add(time.Duration(i*100+batch*10+j) * time.Second)}
				if j > 0 {
					r.Key = fmt.Appendf(nil, "key-%d", j)
				}
				if j < 4 {
					r.Value = []byte(strings.Repeat(fmt.Sprint("value ", i, batch, j, " "), 10))
				}
				for h := range j {
					r.Headers = append(r.Headers, kgo.RecordHeader{Key: fmt.Sprint("h", h%2), Value: []byte{byte(h), 0, 255}})
				}
				records = append(records, r)
			}
			must(t, "produce", producer.ProduceSync(ctx, records...).FirstErr())
		}
	}
	for _, topic := range []string{"trimmed", "deleted", "dated", "members"} {
		for i := range 20 {
			r := &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, "%s %d", topic, i), Timestamp: firstRecordTime()}
			if topic == "members" {
				r.Partition = int32(i % 4)
			}
			must(t, "produce to "+topic, c.ProduceSync(ctx, r).FirstErr())
		}
	}
	offsets := kadm.Offsets{}
	offsets.AddOffset("trimmed", 0, 12, -1)
	_, err := admin.DeleteRecords(ctx, offsets)
	must(t, "delete records", err)
	_, err = admin.DeleteTopics(ctx, "deleted")
	must(t, "delete a topic", err)
	n.fillGroups(ctx, admin)
	n.fillStreams(ctx)
	n.fillClosedTopic(ctx)
	n.fillGatheredTopic(ctx)
	n.leaveJobs()
	n.fillSchemas()
}

func (n *nodes) fillGroups(ctx context.Context, admin *kadm.Client) {
	n.t.Helper()
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "codecs", Partition: 1, At: 3, LeaderEpoch: -1, Metadata: "a note"})
	offsets.Add(kadm.Offset{Topic: "trimmed", Partition: 0, At: 15, LeaderEpoch: -1})
	_, err := admin.CommitOffsets(ctx, "assigned", offsets)
	must(n.t, "commit", err)
	member := n.franz(kgo.ConsumerGroup("joined"), kgo.ConsumeTopics("members"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for read := 0; read < 20; {
		fetches := member.PollFetches(ctx)
		must(n.t, "consume", fetches.Err())
		read += fetches.NumRecords()
	}
	must(n.t, "commit as a member", member.CommitUncommittedOffsets(ctx))
	must(n.t, "leave the group", member.LeaveGroupContext(ctx))
}

// streams returns the number of events of each stream by key: one has more than the server remembers ids.
func streams() map[string]int {
	return map[string]int{"ada": 1, "bob": 2, "k/e y": 3, "long": 40, "ünï": 5}
}

func events(key string, from, count int) []client.Event {
	var list []client.Event
	for i := from; i < from+count; i++ {
		list = append(list, client.Event{
			ID: fmt.Sprint(key, "-", i), Type: "ledger.booked", Source: "/compat", Time: firstRecordTime().Add(time.Duration(i) * time.Minute),
			Data: fmt.Appendf(nil, `{"n": %d}`, i),
		})
	}
	return list
}

func (n *nodes) fillStreams(ctx context.Context) {
	n.t.Helper()
	c := n.client()
	for key, count := range streams() {
		for i := range count {
			_, err := c.Stream("ledger", key).Append(ctx, client.Expected(i-1), events(key, i, 1)...)
			must(n.t, "append to "+key, err)
		}
	}
}

// repeated returns a batch of an idempotent producer.
func repeated(t *testing.T, producer int64) []byte {
	t.Helper()
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = producer, 0, 0
	b.Add(firstRecordTime().UnixMilli(), []byte("key"), []byte("once"), nil)
	batch, err := b.AppendBatch(nil, &record.Codecs{})
	must(t, "build a batch", err)
	return batch
}

// repeat sends the same batch of an idempotent producer on each call and returns the offset in the
// response. Like any producer it retries, because a new leader rejects writes until it has applied
// its log.
func (n *nodes) repeat() (offset int64) {
	n.t.Helper()
	const producer = 4711
	c := n.franz()
	n.Eventually("produce duplicate", func(ctx context.Context) error {
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(metadata.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == "repeated" })
		if i < 0 || len(metadata.Topics[i].Partitions) == 0 {
			return kerr.UnknownTopicOrPartition
		}
		described := &metadata.Topics[i]
		partition := kmsg.NewProduceRequestTopicPartition()
		partition.Records = repeated(n.t, producer)
		topic := kmsg.NewProduceRequestTopic()
		topic.Topic, topic.TopicID, topic.Partitions = "repeated", described.TopicID, append(topic.Partitions, partition)
		request := kmsg.NewPtrProduceRequest()
		request.Acks, request.TimeoutMillis, request.Topics = -1, 10_000, append(request.Topics, topic)
		response, err := request.RequestWith(ctx, c.Broker(int(described.Partitions[0].Leader)))
		if err != nil {
			return err
		}
		stored := response.Topics[0].Partitions[0]
		offset = stored.BaseOffset
		if err = kerr.ErrorForCode(stored.ErrorCode); !kerr.IsRetriable(err) {
			must(n.t, "produce duplicate", err)
		}
		return err
	})
	return offset
}

// describe reads all data and returns one line per item.
func (n *nodes) describe() []string {
	t := n.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	lines := []string{fmt.Sprint("a repeated batch is at offset ", n.repeat())}
	admin := kadm.NewClient(n.franz())
	topics, err := admin.ListTopics(ctx)
	must(t, "list topics", err)
	names := slices.DeleteFunc(topics.Names(), func(name string) bool { return strings.HasPrefix(name, "__") })
	set := map[string][]string{}
	described, err := admin.DescribeTopicConfigs(ctx, names...)
	must(t, "describe topics", err)
	for _, resource := range described {
		var inherited placed.Defaults
		for _, config := range resource.Configs {
			if config.Key == placed.DefaultsConfig {
				inherited = placed.ParseDefaults(config.MaybeValue())
			}
		}
		for _, config := range resource.Configs {
			_, inherits := inherited[config.Key]
			isCopy := strings.HasPrefix(config.Key, "copy.") && config.Key != placed.DefaultsConfig && config.MaybeValue() != ""
			if config.Source == kmsg.ConfigSourceDynamicTopicConfig || inherits || isCopy { // Below level 9, a topic sets all of these.
				set[resource.Name] = append(set[resource.Name], config.Key+"="+config.MaybeValue())
			}
		}
		slices.Sort(set[resource.Name])
	}
	c := n.client()
	starts, err := c.StartOffsets(ctx, names...)
	must(t, "starts", err)
	end, err := c.EndOffsets(ctx, names...)
	must(t, "ends", err)
	stored := end.Clone()
	must(t, "read everything", c.Replay(ctx, client.ReplayRequest{From: starts, To: end, Visit: func(r client.Record) error {
		// The shop's backfills append a record to each stored stream.
		if cause, _ := r.Header("ce_causationid"); strings.HasPrefix(string(cause), "backfill:") {
			stored[r.Topic][r.Partition]--
			return nil
		}
		sum := sha256.New()
		for _, h := range r.Headers {
			fmt.Fprintf(sum, "%q=%q ", h.Name, h.Value)
		}
		fmt.Fprintf(sum, "%t %q", r.Value == nil, r.Value)
		lines = append(lines, fmt.Sprintf("record %s/%d %05d at %d key %t %q: %s",
			r.Topic, r.Partition, r.Offset, r.Time.UnixMilli(), r.Key == nil, r.Key, hex.EncodeToString(sum.Sum(nil)[:12])))
		return nil
	}}))
	for _, name := range names {
		lines = append(lines, fmt.Sprintf("topic %s %s from %v to %v, set: %s", name, topics[name].ID, starts[name], stored[name], strings.Join(set[name], " ")))
	}
	for _, group := range []string{"assigned", "joined"} {
		offsets, err := admin.FetchOffsets(ctx, group)
		must(t, "offsets of "+group, err)
		for _, o := range offsets.Sorted() {
			must(t, "offset of "+group, o.Err)
			lines = append(lines, fmt.Sprintf("group %s %s/%d at %d %q", group, o.Topic, o.Partition, o.At, o.Metadata))
		}
	}
	for key, count := range streams() {
		all, err := c.Stream("ledger", key).All(ctx)
		must(t, "stream "+key, err)
		for i := range all {
			e := &all[i]
			lines = append(lines, fmt.Sprintf("stream %q version %03d offset %d: %s %s %s %s %s", key, e.Version, e.Offset, e.ID, e.Type, e.Source, e.Time.Format(time.RFC3339), e.Data))
		}
		retry, err := c.Stream("ledger", key).Append(ctx, client.ExpectNone, events(key, 0, 1)...)
		if err != nil || !retry.Duplicate {
			t.Errorf("stream %q: duplicate of the first event: %+v, %v", key, retry, err)
		}
		_, err = c.Stream("ledger", key).Append(ctx, client.Expected(count), events(key, 1000, 1)...)
		if conflict, ok := errors.AsType[*client.ConflictError](err); !ok || conflict.Actual != int64(count-1) {
			t.Errorf("stream %q: an append that expects version %d: %v", key, count, err)
		}
	}
	if topics.Has("jobs") { // The data of releases before 0.7.0 has neither a queue nor schemas.
		lines = slices.Concat(lines, n.describeJobs(), n.describeSchemas())
	}
	slices.Sort(lines)
	return lines
}

// A shop is the order services on the first node.
type testShop struct {
	nodes    *nodes
	programs string
	port     int // of the gateway; the other roles use the ports after it
}

func newShop(n *nodes, programs string) *testShop {
	return &testShop{nodes: n, programs: programs, port: testport.Reserve(n.t, len(shop.Roles()))}
}

func (s *testShop) args(more ...string) []string {
	n := s.nodes
	return append(more, "--brokers", strings.Join(n.Brokers(), ","), "--http", strings.Join(n.HTTPAddresses(), ","),
		"--data", filepath.Join(n.Dir, "shop"), "--gateway", testport.Loopback(s.port))
}

// run runs one command and returns its output.
func (s *testShop) run(more ...string) string {
	s.nodes.t.Helper()
	cmd := exec.Command(filepath.Join(s.programs, "shop"), s.args(more...)...)
	cmd.Env = process.Environment()
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		s.nodes.t.Fatalf("shop %v: %v\n%s%s", more, err, out, said.String())
	}
	return string(out)
}

// while runs the services during a function call.
func (s *testShop) while(do func()) {
	t := s.nodes.t
	t.Helper()
	p, _ := testcluster.Run(t, process.Config{Path: filepath.Join(s.programs, "shop"), Args: s.args("up")})
	s.nodes.Eventually("services", func(context.Context) error {
		must(t, "the services", testcluster.Exited(p))
		for i := range shop.CoreRoles() {
			if _, err := get(testport.Loopback(s.port+i) + "/readyz"); err != nil {
				return err
			}
		}
		return nil
	})
	do()
	testcluster.Stop(t, p)
}

// orders returns the payment method of each order.
func orders() map[string]string {
	return map[string]string{"100": "card", "101": "card", "102": "declined"}
}

func (s *testShop) fill() {
	for id, method := range orders() {
		s.run("submit", "--id", id, "--sku", "BOOK", "--qty", "2", "--method", method, "--wait")
	}
}

// describe returns the status of the orders.
func (s *testShop) describe() []string {
	s.nodes.t.Helper()
	var lines []string
	for id := range orders() {
		var order struct {
			Status string `json:"status"`
		}
		out := s.run("get", id, "-o", "json")
		if err := json.Unmarshal([]byte(out), &order); err != nil || order.Status == "" {
			s.nodes.t.Fatalf("order %s: %v: %s", id, err, out)
		}
		lines = append(lines, fmt.Sprintf("order %s %s", id, order.Status))
	}
	slices.Sort(lines)
	return lines
}

func writeLines(t *testing.T, path string, lines []string) {
	t.Helper()
	must(t, "write", os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

func readLines(t *testing.T, path string) []string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, "read", err)
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
}
