package backup_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

func (c *cluster) kafka(more ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	options, err := c.ClientConfig().KafkaOptions()
	c.check(err)
	kafka, err := kgo.NewClient(slices.Concat(options, more, []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression())})...)
	c.check(err)
	c.t.Cleanup(kafka.Close)
	return kafka
}

func (c *cluster) admin() *kadm.Client { return kadm.NewClient(c.kafka()) }

// createTopic takes configs as name=value.
func (c *cluster) createTopic(name string, configs ...string) {
	c.t.Helper()
	values := map[string]*string{}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		values[name] = &value
	}
	_, err := c.admin().CreateTopic(c.t.Context(), 1, -1, values, name)
	c.check(err)
}

func (c *cluster) trim(topic string, before int64) {
	c.t.Helper()
	responses, err := c.admin().DeleteRecords(c.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: before}}})
	c.check(err)
	c.check(responses.Error())
}

// read returns the records of a topic with one partition, up to an offset that must exist.
func (c *cluster) read(topic string, last int64) (records []*kgo.Record) {
	c.t.Helper()
	ends, err := c.admin().ListEndOffsets(c.t.Context(), topic)
	if c.check(err); ends[topic][0].Offset != last+1 {
		c.t.Fatalf("topic %s ends at %+v, want %d", topic, ends[topic][0], last+1)
	}
	for kafka := c.kafka(kgo.ConsumeTopics(topic)); len(records) == 0 || records[len(records)-1].Offset < last; {
		fetches := kafka.PollFetches(c.t.Context())
		c.check(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

// produceMixed writes large records to the topic logs. Those in even rounds share their entries with a
// small record of the topic kept.
func (c *cluster) produceMixed(rounds int) {
	c.t.Helper()
	c.createTopic("kept")
	kafka := c.kafka(kgo.ManualFlushing())
	for i := range rounds {
		kafka.Produce(c.t.Context(), &kgo.Record{Topic: "logs", Key: []byte("k"), Value: fmt.Appendf(nil, "log line %d %s", i, noise(75_000))}, nil)
		if i%2 == 0 {
			kafka.Produce(c.t.Context(), &kgo.Record{Topic: "kept", Value: fmt.Append(nil, i)}, nil)
		}
		time.Sleep(100 * time.Millisecond)
		c.check(kafka.Flush(c.t.Context()))
	}
}

// segments returns the files of a log by their paths.
func (c *cluster) segments(disk vfs.FS) map[string][]byte {
	c.t.Helper()
	names, err := disk.List("data/log")
	c.check(err)
	files := map[string][]byte{}
	for _, name := range names {
		f, err := disk.Open("data/log/" + name)
		c.check(err)
		files["data/log/"+name], err = io.ReadAll(f)
		c.check(err)
		c.check(f.Close())
	}
	return files
}

func TestRestoreLeavesDeadRecordsOut(t *testing.T) {
	type death struct {
		configs string
		cause   func(*cluster)
	}
	eachInBubble(t, map[string]death{
		"retention":  {configs: "retention.ms=30000"},
		"compaction": {configs: "cleanup.policy=compact max.compaction.lag.ms=30000 segment.ms=30000"},
		"trim":       {cause: func(c *cluster) { c.trim("logs", 19) }},
		"deletion": {cause: func(c *cluster) {
			_, err := c.admin().DeleteTopic(c.t.Context(), "logs")
			c.check(err)
		}},
	}, func(t *testing.T, d death) {
		c, _ := withSecret(t)
		c.createTopic("logs", strings.Fields(d.configs)...)
		if c.produceMixed(20); d.cause != nil {
			d.cause(c)
		}
		time.Sleep(2 * time.Minute)
		disk, err := c.tryRestore(time.Time{})
		c.check(err)
		for name, data := range c.segments(disk) {
			if n := bytes.Count(data, []byte("log line")); n > 2 {
				t.Errorf("%s has %d of the 20 records", name, n)
			}
		}
		restored := &cluster{t: t}
		restored.connect(1, func(config *server.Config) { config.Storage = disk })
		restored.want("person", "secret")
		for i, r := range restored.read("kept", 9) {
			if string(r.Value) != fmt.Sprint(2*i) {
				t.Errorf("record %d is %q", i, r.Value)
			}
		}
	})
}

func TestTrimmedDamageDoesNotBlockBackups(t *testing.T) {
	type damage struct{ record, from, bytes int } // The position is relative to the record's value.
	eachInBubble(t, map[string]damage{
		"own entry": {1, 0, 16}, "shared entry": {2, 0, 16}, "header": {1, -120, 200}, "footer": {1, 100_000, 60},
	}, func(t *testing.T, d damage) {
		disk := vfs.NewMem()
		c := startAfter(t, func(c *cluster) { c.store.down.Store(true) }, 1, func(config *server.Config) { config.Storage = disk })
		c.createTopic("logs")
		c.produceMixed(6)
		for i := range 3 { // These push the records out of the node's memory.
			c.check(c.kafka().ProduceSync(t.Context(), &kgo.Record{Topic: "logs", Value: bytes.Repeat([]byte{byte(i)}, 900_000)}).FirstErr())
		}
		for name, data := range c.segments(disk) {
			if at := bytes.Index(data, fmt.Append(nil, "log line ", d.record)); at >= 0 {
				f, err := disk.OpenReadWrite(name, "")
				c.check(err)
				_, err = f.WriteAt(bytes.Repeat([]byte{'#'}, d.bytes), int64(at+d.from))
				c.check(err)
				c.check(f.Close())
			}
		}
		c.store.down.Store(false)
		_, _, err := backup.StoreArchive(t.Context(), c.store, strings.NewReader(c.get("/v1/backup")), func(int64) {})
		if !strings.Contains(fmt.Sprint(err), "stela topic trim") {
			t.Errorf("before the trim: %v", err)
		}
		c.trim("logs", 3)
		time.Sleep(lossLimit)
		restored := c.restore(time.Time{})
		if kept, logs := len(restored.read("kept", 2)), len(restored.read("logs", 8)); kept != 3 || logs != 6 {
			t.Errorf("the topics have %d and %d records", kept, logs)
		}
	})
}
