package crossing

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testtier"
)

const (
	erasedKey = "ada"
	keptKey   = "bob"
	keptText  = "stays"

	eventStore = "eventstore.enable=true"
)

// A path is a way in which Stela copies or quotes an event. It ends with the event in an event store that has
// the path's name. All functions but write may be nil.
type path struct {
	name   string
	write  func(*person) // runs before the backup
	copy   func(*person) // runs after it
	erase  func(*person) // replaces the erasure of the stream
	revive func(*person) // tries to bring the erased event back
	// exempt lists the live topics into which the user has had the event copied.
	exempt []string
}

var diskPaths = []path{
	{name: "codecs", write: func(p *person) {
		p.writeStore()
		for _, codec := range codecs {
			p.produce(p.name, []byte(erasedKey), codec)
		}
	}},
	{name: "keyless", write: func(p *person) {
		p.run("topic", "create", p.name, "-p", "1", "-c", eventStore)
		p.produce(p.name, nil, p.anyCodec())
	}, erase: func(p *person) {
		p.run("stream", "erase-record", p.name, "--partition", "0", "--offset", "0")
	}, revive: (*person).restoreStore},
	{name: "letters", write: func(p *person) {
		p.writeStore()
		p.fail(p.name, "it failed", "--dead-letters", "dlq."+p.name)
	}},
	{name: "rejected", write: func(p *person) {
		p.writeStore()
		p.fail(p.name, p.quote())
	}},
	{name: "deleted-queue", write: func(p *person) {
		p.writeStore()
		p.fail(p.name, p.quote())
	}, copy: func(p *person) { p.run("queue", "delete", p.name) }},
	// The jobs wait in the queue, because their dead letters cannot be stored before the erasure. One error
	// precedes the restart, and the other is still in the leader's memory.
	{name: "dying", write: func(p *person) {
		p.writeStore()
		p.createQueue(p.name)
		p.run("topic", "delete", "dlq."+p.name)
		p.reject(p.quote())
	}, erase: func(p *person) {
		p.produce(p.name, []byte(erasedKey), p.anyCodec())
		p.reject(p.quote())
		p.run("stream", "erase", p.name, erasedKey, "--before", "end")
	}, revive: func(p *person) {
		p.run("topic", "create", "dlq."+p.name, "-p", "1", "-c", "errors.deadletterqueue.group.enable=true")
		p.await("01", "consume", "dlq."+p.name, "--from-beginning", "--exit", "-f", "%o")
	}},
	{name: "requested-letters", write: func(p *person) {
		p.writeStore()
		p.fail(p.name, "it failed", "--dead-letters", "dlq."+p.name,
			"-c", "errors.deadletterqueue.copy.record.enable=true", "-c", "errors.deadletterqueue.copy.erasable.enable=true")
	}, exempt: []string{"dlq.requested-letters"}},
	{name: "deleted-letters", write: func(p *person) {
		p.writeStore()
		p.writeTopic(p.name + ".jobs")
		p.fail(p.name+".jobs", p.quote())
	}, copy: func(p *person) { p.run("topic", "delete", p.name+".jobs", "dlq."+p.name) }},
	{name: "converted", write: func(p *person) {
		p.writeTopic(p.name)
		p.fail(p.name, p.quote()) // The letters of an ordinary topic get copies by default.
		p.run("topic", "alter", p.name, "-c", eventStore)
	}},
	{name: "imported", write: func(p *person) {
		p.writeTopic(p.name+".original", "cleanup.policy=compact")
		p.run("topic", "export", p.name+".original", p.export())
		p.run("topic", "create", p.name, "-c", eventStore)
		p.run("topic", "import", p.name, p.export(), "--append")
		p.run("topic", "delete", p.name+".original")
	}, revive: func(p *person) { p.run("topic", "import", p.name, p.export(), "--append", "--skip-erased") }},
	{name: "copied", write: (*person).writeStore, copy: func(p *person) {
		p.run("topic", "export", p.name, p.export())
		p.run("topic", "import", p.name+".import", p.export())
		p.restore(p.name + ".restore")
	}, erase: func(p *person) {
		if _, err := p.stela("stream", "erase", p.name, erasedKey, "--before", "end"); !mentions(err, "remains in topic copied.restore") {
			p.t.Errorf("the erasure does not name the restored copy: %v", err)
		}
	}, exempt: []string{"copied.import", "copied.restore"}},
	{name: "restored", write: (*person).writeStore, revive: (*person).restoreStore},
	{name: "recreated", write: func(p *person) { p.writeTopic(p.name) }, copy: func(p *person) {
		p.run("topic", "delete", p.name)
		p.writeStore()
	}},
}

var tierPaths = []path{
	{name: "cold", write: func(p *person) {
		p.writeStore()
		p.drain(p.name)
	}, revive: (*person).restoreStore},
	{name: "cold-original", write: func(p *person) {
		p.writeStore()
		p.writeTopic(p.name + ".original")
		p.drain(p.name + ".original")
	}, copy: func(p *person) { p.run("topic", "delete", p.name+".original") }},
	{name: "cold-letters", write: func(p *person) {
		p.writeStore()
		p.fail(p.name, p.quote())
		p.drain(p.name, "dlq."+p.name)
	}},
}

var codecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}

func (p *person) anyCodec() kgo.CompressionCodec { return codecs[p.random.IntN(len(codecs))] }

func (p *person) export() string { return filepath.Join(p.outside, p.name+".jsonl") }

// quote returns an error as a mail server would give it to a worker.
func (p *person) quote() string { return "550 " + p.mark + ": no such mailbox" }

func (p *person) writeStore() { p.writeTopic(p.name, eventStore) }

func (p *person) writeTopic(name string, configs ...string) {
	args := []string{"topic", "create", name, "-p", fmt.Sprint(1 + p.random.IntN(3))}
	for _, config := range configs {
		args = append(args, "-c", config)
	}
	p.run(args...)
	p.produce(name, []byte(erasedKey), p.anyCodec())
}

// produce writes a record with the mark in its value and in a header, and then some of another stream.
func (p *person) produce(name string, key []byte, codec kgo.CompressionCodec) {
	kafka, to := p.kafka(kgo.ProducerBatchCompression(codec)), &topic{name: name}
	defer kafka.Close()
	// The producer compresses only a batch that shrinks.
	marked := to.record("", "registered", fmt.Sprintf(`{"mail":%q,"notes":%q}`, p.mark, strings.Repeat("none ", 100)))
	marked.Key, marked.Headers = key, append(marked.Headers, kgo.RecordHeader{Key: "ce_mail", Value: []byte(p.mark)})
	records := []*kgo.Record{marked}
	for range 1 + p.random.IntN(3) {
		records = append(records, to.record(keptKey, "noted", `"`+keptText+`"`))
	}
	p.check(kafka.ProduceSync(p.t.Context(), records...).FirstErr())
}

// createQueue creates a queue that delivers only the marked events.
func (p *person) createQueue(topic string, flags ...string) {
	p.run(append([]string{"queue", "create", p.name, "--topic", topic, "--event-types", "registered"}, flags...)...)
}

// fail lets a worker reject the marked event, and waits for the dead letter.
func (p *person) fail(topic, text string, flags ...string) {
	p.createQueue(topic, flags...)
	p.reject(text)
	p.await(text, "queue", "peek", p.name, "--dead", "-o", "json")
}

func (p *person) reject(text string) {
	p.run("queue", "receive", p.name, "-n", "1", "--reject", "--error", text)
}

func (p *person) await(text string, args ...string) {
	testcluster.Eventually(p.t, text, func(context.Context) error {
		out, err := p.stela(args...)
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("got %s", out)
		}
		return err
	})
}

func (p *person) restore(as string) {
	p.run("topic", "restore", p.name, "--from", filepath.Join(p.outside, "backup"), "--as", as, "--scratch", p.t.TempDir())
}

func (p *person) restoreStore() { p.restore(p.name + ".later") }

func (p *person) drain(topics ...string) {
	admin := kadm.NewClient(p.kafka())
	defer admin.Close()
	testtier.Drain(p.t, admin, topics...)
}
