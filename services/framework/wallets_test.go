package framework_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

type (
	wallet struct{ Balance int }
	moved  struct{ N int }
)

const unlucky = 13

// keepsAll are the configs of an ordinary topic that a read model may project.
var keepsAll = map[string]string{"retention.ms": "-1"}

// A bank is a fleet of wallets, which are written without any defensive check.
type bank struct {
	*fleet

	kafka *kgo.Client
	admin *kadm.Client
	sent  int
}

func withBank(t *testing.T, test func(b *bank)) {
	withFleet(t, func(t *testing.T, f *fleet) {
		kafka, err := kgo.NewClient(kgo.SeedBrokers("n:9092"), kgo.Dialer(f.dial("test", new(atomic.Bool))), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		succeed(t, err)
		defer kafka.Close()
		succeed(t, f.log.CreateTopics(t.Context(), client.Topic{Name: "in", Partitions: 1, Configs: keepsAll}))
		test(&bank{fleet: f, kafka: kafka, admin: kadm.NewClient(kafka)})
	})
}

func (b *bank) wallets() *framework.Entity[wallet] {
	c := framework.NewEntity[wallet]("wallets")
	framework.Event(c, "moved", func(s *wallet, e moved) { s.Balance += e.N })
	framework.Command(c, "move", b.move)
	framework.On(c, "in", "move", nil, b.move)
	framework.On(c, "in", "sweep", nil, func(d *framework.Decider, s wallet, _ moved) error {
		if s.Balance == 0 {
			return nil
		}
		return d.Append(moved{-s.Balance})
	})
	c.StartAt("in", "move", time.Time{})
	c.StartAt("in", "sweep", time.Time{})
	return c
}

func (b *bank) move(d *framework.Decider, s wallet, e moved) error {
	switch {
	case e.N == unlucky && !b.cured.Load():
		return errors.New("unlucky")
	case s.Balance+e.N < 0:
		return framework.Refuse("no-funds")
	}
	return d.Append(e)
}

// up starts an instance on an empty disk, and lets it settle.
func (b *bank) up(c framework.Component) *jobInstance {
	defer time.Sleep(10 * time.Second)
	return b.run(c, vfs.NewMem())
}

func (b *bank) event(key, eventType string, n any) *kgo.Record {
	b.sent++
	r := &kgo.Record{Topic: "in", Key: []byte(key), Value: fmt.Appendf(nil, `{"N":%v}`, n)}
	for name, value := range map[string]string{"id": fmt.Sprint(b.sent), "type": eventType, "source": "/services/bank", "time": time.Now().Format(time.RFC3339)} {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: "ce_" + name, Value: []byte(value)})
	}
	return r
}

func (b *bank) produce(r *kgo.Record) {
	b.t.Helper()
	succeed(b.t, b.kafka.ProduceSync(b.t.Context(), r).FirstErr())
}

func (b *bank) send(key, eventType string, amounts ...any) {
	for _, n := range amounts {
		b.produce(b.event(key, eventType, n))
	}
}

func (b *bank) command(i *jobInstance, key string, n int) {
	in, err := b.wallets().NewCommand("move", key, "", fmt.Appendf(nil, `{"N":%d}`, n))
	succeed(b.t, err)
	_, err = i.Command(b.t.Context(), in)
	succeed(b.t, err)
}

func (b *bank) deleteTopic(name string) {
	_, err := b.admin.DeleteTopic(b.t.Context(), name)
	succeed(b.t, err)
	b.kafka.PurgeTopicsFromClient(name)
}

// loseCheckpoints stops all instances, so that a new one reads every input again.
func (b *bank) loseCheckpoints() {
	for _, i := range b.started {
		i.stop()
	}
	b.deleteTopic("wallets-checkpoints")
}

// expect lets the instances settle, and compares the amounts of each stream's events.
func (b *bank) expect(want string, keys ...string) {
	b.t.Helper()
	time.Sleep(10 * time.Second)
	for _, key := range keys {
		events, _, err := b.log.Stream("wallets", key).Read(b.t.Context(), client.ReadRequest{})
		var got []string
		for i := range events {
			if events[i].Type != outbox.Type {
				got = append(got, strings.Trim(string(events[i].Data), `{"N:}`))
			}
		}
		if strings.Join(got, " ") != want {
			b.t.Fatalf("%s has %v (%v), want [%s]", key, got, err, want)
		}
	}
}

func (b *bank) rejected(i *jobInstance) (text string) {
	succeed(b.t, i.Read(func(tx *state.Tx) error {
		text = fmt.Sprint(tx.Rejected(100))
		return nil
	}))
	return text
}

// walletsWithReturn also have loans, which a timer takes back after a second.
func (b *bank) walletsWithReturn() *framework.Entity[wallet] {
	c := b.wallets()
	due := framework.NewTimer(c, "return", b.move)
	framework.On(c, "in", "lend", nil, func(d *framework.Decider, s wallet, e moved) error {
		due.Start(d, d.Now().Add(time.Second), moved{-e.N})
		return b.move(d, s, e)
	})
	c.StartAt("in", "lend", time.Time{})
	return c
}
