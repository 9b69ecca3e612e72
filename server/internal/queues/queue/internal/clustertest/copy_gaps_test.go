package clustertest

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/placed"
)

// replaceByCopy makes the queue's topic a closed one with a record for each letter. A space leaves a gap,
// and a slash ends a batch. It returns a function that opens the topic.
func (f *fixture) replaceByCopy(letters string, configs map[string]string) (open func()) {
	ctx := f.t.Context()
	options, err := f.ClientConfig().KafkaOptions()
	f.check(err)
	kafka, err := kgo.NewClient(options...)
	f.check(err)
	f.t.Cleanup(kafka.Close)
	f.check(f.client.DeleteTopic(ctx, topic))
	configs[placed.SourceConfig] = "old"
	f.check(f.client.CreateTopics(ctx, client.Topic{Name: topic, Partitions: 1, Configs: configs}))
	f.declare(topic)
	writer := placed.NewWriter(kafka)
	found, err := writer.Partitions(ctx, topic)
	f.check(err)
	p := found[topic][0]
	offset := int64(0)
	for _, letter := range []byte(letters) {
		if letter == '/' {
			f.check(writer.Flush(ctx, p))
			continue
		}
		if letter != ' ' {
			p.Add(&placed.Record{Offset: offset, Timestamp: time.Now().UnixMilli(), Key: []byte{letter}, Value: []byte{letter}})
		}
		offset++
	}
	p.SkipTo(offset)
	f.check(writer.Flush(ctx, p))
	return func() { f.check(placed.OpenCopies(ctx, kafka, placed.Copy{Name: topic, Origin: "old"})) }
}

func TestGapsOfACopyAreNotCounted(t *testing.T) {
	for name, test := range map[string]struct {
		configs map[string]string
		opens   bool
	}{
		"closed":      {map[string]string{}, false},
		"opened":      {map[string]string{}, true},
		"compacted":   {map[string]string{"cleanup.policy": "compact"}, true},
		"event store": {map[string]string{"eventstore.enable": "true"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, nil, func(f *fixture) {
				if open := f.replaceByCopy("  a  b/   c   ", test.configs); test.opens {
					open()
				}
				f.acknowledge(client.Outcomes{Accept: f.expect("a", "b", "c")})
				if got := f.status().QueueCounts; got != (client.QueueCounts{Accepted: 3}) {
					t.Errorf("%+v", got)
				}
			})
		})
	}
}

func TestCompactedJobsOfACopyAreCounted(t *testing.T) {
	withQueue(t, 1, []string{noHold}, func(f *fixture) {
		f.replaceByCopy("aa/ab", map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})()
		time.Sleep(cleaningTime)
		f.acknowledge(client.Outcomes{Accept: f.expect("a", "b")})
		if got := f.status().QueueCounts; got != (client.QueueCounts{Accepted: 2, Removed: 2}) {
			t.Errorf("%+v", got)
		}
	})
}
