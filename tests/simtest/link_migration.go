package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/link"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/sleep"
)

// A migration moves three topics and a group during faults.
type migration struct {
	*linkRun
	suffix string // of the names of its topics and its group
	fail   context.CancelCauseFunc

	topics         []*linkedTopic
	orders, tiered *linkedTopic // are among topics
	group          *movingGroup
	imported       *importedTopic
	promoting      atomic.Bool // The copies may be open.
}

func (l *linkRun) migrate(ctx context.Context, number int) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	m := &migration{linkRun: l, suffix: fmt.Sprint("-", number), fail: fail, imported: &importedTopic{name: fmt.Sprint("people-", number)}}
	m.orders = &linkedTopic{name: "orders" + m.suffix}
	m.topics = []*linkedTopic{m.orders, {name: "stamped" + m.suffix, stamped: true}, {name: "prices" + m.suffix, compacted: true}}
	m.tiered, m.group = m.topics[l.random.IntN(2)], &movingGroup{name: "billing" + m.suffix, topic: m.orders}
	l.migrations = append(l.migrations, m)
	err := m.withProducers(func(p *sourceProducers) error { return m.move(ctx, p, number) })
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (m *migration) move(ctx context.Context, producers *sourceProducers, number int) error {
	if err := inTurn(ctx, producers.createTopics, producers.writeBacklog); err != nil {
		return err
	}
	consumeIn := func(w *Workload) (stop func()) {
		return m.repeat(ctx, m.phase/4, func(ctx context.Context, random *rand.Rand) error { return m.group.consume(ctx, w, random) })
	}
	stopProducers, stopGroup := m.repeat(ctx, m.phase/20, producers.step), consumeIn(m.from)
	stopFaults, stopLinks := m.repeat(ctx, m.phase/3, m.disturb), m.startLinks(ctx)
	if err := inTurn(ctx, m.enableTiering); err != nil {
		return err
	}
	stopWatching, stopWriting := m.repeat(ctx, m.phase/2, m.watch), m.repeat(ctx, m.phase/8, m.writeToCopy)

	stopInSource := func(context.Context) error { stopGroup(); return nil }
	startInTarget := func(context.Context) error { m.count("moved-group"); stopGroup = consumeIn(m.to); return nil }
	stopProducing := func(context.Context) error { stopProducers(); return nil }
	importErased := func(ctx context.Context) error { return m.imported.eraseAndImport(ctx, m.to, m.random) }
	steps := []func(context.Context) error{m.pause, importErased, m.pause}
	if number == 1 {
		steps = append(steps, m.fillSegments, m.pause)
	}
	switch (m.Seed + uint64(number)) % 3 {
	case 0: // The promotion moves the group.
		steps = append(steps, stopInSource, stopProducing, m.promote, startInTarget)
	case 1: // The group moves first.
		steps = append(steps, stopInSource, m.awaitEqualGroup, startInTarget, m.pause, stopProducing, producers.promoteDuringTransaction)
	default: // The producers stay behind.
		steps = append(steps, stopInSource, m.awaitEqualGroup, startInTarget, m.pause, m.forcePromote)
	}
	if err := inTurn(ctx, append(steps, m.pause)...); err != nil {
		return err
	}
	for _, stop := range []func(){stopFaults, stopProducers, stopGroup, stopWatching, stopWriting} {
		stop()
	}
	defer stopLinks()
	return inTurn(ctx, m.finish)
}

func (m *migration) pause(ctx context.Context) error { return sleep.For(ctx, upTo(m.random, m.phase)) }

// withLink stands for a process of the command, which is killed after a time.
func (m *migration) withLink(ctx context.Context, lifetime time.Duration, use func(context.Context, *link.Link) error) error {
	ctx, kill := context.WithTimeout(ctx, lifetime)
	defer kill()
	own := link.NewFilter([]string{"*" + m.suffix}, nil)
	return m.from.withKafka(func(source *kgo.Client) error {
		return m.to.withKafka(func(target *kgo.Client) error {
			return use(ctx, link.New(link.Config{Source: source, Target: target, Topics: own, Groups: own, Logger: m.cluster.logger}))
		}, slowRetries())
	}, slowRetries())
}

// slowRetries keeps an outage cheap to simulate.
func slowRetries() kgo.Opt {
	return kgo.RetryBackoffFn(func(int) time.Duration { return 500 * time.Millisecond })
}

// startLinks runs one link most of the time, and a second one now and then.
func (m *migration) startLinks(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	run := func(ctx context.Context, l *link.Link) error { l.Run(ctx); return nil }
	stopFirst := m.repeat(ctx, 10*time.Second, func(ctx context.Context, random *rand.Rand) error {
		defer func(began time.Time) { m.Linked += time.Since(began) }(time.Now())
		defer m.count("killed-link")
		return m.withLink(ctx, upTo(random, m.phase), run)
	})
	stopSecond := m.repeat(ctx, m.phase, func(ctx context.Context, random *rand.Rand) error {
		m.count("second-link")
		return m.withLink(ctx, upTo(random, m.phase/3), run)
	})
	return func() { cancel(); stopFirst(); stopSecond() }
}

// enableTiering also waits until all copies exist.
func (m *migration) enableTiering(ctx context.Context) error {
	changes := []kadm.AlterConfig{{Name: "remote.storage.enable", Value: new("true")}, {Name: "local.retention.ms", Value: new("0")}}
	return errors.Join(m.checkCopies(ctx, m.to), m.to.withKafka(func(c *kgo.Client) error {
		return retryCall(ctx, func(ctx context.Context) error {
			altered, err := kadm.NewClient(c).AlterTopicConfigs(ctx, changes, m.tiered.name)
			if err != nil {
				return err
			}
			return altered[0].Err
		})
	}))
}

func (m *migration) status(ctx context.Context) (status *link.Status, err error) {
	err = m.withLink(ctx, time.Minute, func(ctx context.Context, l *link.Link) error {
		status, err = l.Status(ctx)
		return err
	})
	return status, err
}

// watch compares a copy during the faults. No fault is a reason to delete a copy, so the status must
// never advise that.
func (m *migration) watch(ctx context.Context, random *rand.Rand) error {
	if status, _ := m.status(ctx); status != nil {
		for _, t := range status.Topics {
			if t.State == link.Stopped && strings.Contains(t.Problem, "link cancel") {
				return fmt.Errorf("the healthy topic %s has stopped: %s", t.Topic, t.Problem)
			}
		}
	}
	return inTurn(ctx, func(ctx context.Context) error { return m.topics[random.IntN(len(m.topics))].check(ctx, m.from, m.to) })
}

func (m *migration) awaitEqualGroup(ctx context.Context) error {
	return retry(ctx, func() error {
		status, err := m.status(ctx)
		if err == nil && !slices.ContainsFunc(status.Groups, func(g link.GroupStatus) bool { return g.State == link.GroupEqual }) {
			return fmt.Errorf("the group does not become equal: %+v", status)
		}
		return err
	})
}

// promote repeats the command, which is often killed. Afterwards the copies must be complete.
func (m *migration) promote(ctx context.Context) error {
	m.promoting.Store(true)
	err := retry(ctx, func() error {
		return m.withLink(ctx, upTo(m.random, 15*time.Second), func(ctx context.Context, l *link.Link) error {
			_, err := l.Promote(ctx, link.PromoteOptions{Idle: time.Second})
			return err
		})
	})
	for _, t := range m.topics {
		t.complete.Store(err == nil)
	}
	m.count("promotion")
	return err
}

// forcePromote opens the copies while the links still write to them.
func (m *migration) forcePromote(ctx context.Context) error {
	m.promoting.Store(true)
	defer m.count("forced-promotion")
	return retry(ctx, func() error {
		return m.withLink(ctx, time.Minute, func(ctx context.Context, l *link.Link) error {
			closed, err := l.Copies(ctx)
			if err != nil {
				return err
			}
			return l.ForcePromote(ctx, closed)
		})
	})
}

// writeToCopy is a producer that has moved too early.
func (m *migration) writeToCopy(ctx context.Context, random *rand.Rand) error {
	t := m.topics[random.IntN(len(m.topics))]
	if m.writeOrdinary(ctx, t, random.Int32N(firstPartitions)) == nil && !m.promoting.Load() {
		return fmt.Errorf("the closed topic %s has accepted an ordinary batch", t.name)
	}
	return nil
}

// writeOrdinary produces to a copy. If that works, it tries to place a record behind the new one, as a
// link would that has missed the promotion.
func (m *migration) writeOrdinary(ctx context.Context, t *linkedTopic, partition int32) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	return m.to.withKafka(func(c *kgo.Client) error {
		r := &kgo.Record{Topic: t.name, Partition: partition, Key: fmt.Append(nil, time.Now().UnixNano()), Value: []byte(ordinaryValue)}
		if err := c.ProduceSync(ctx, r).FirstErr(); err != nil {
			return err
		}
		t.addOrdinary(r)
		placeLate(ctx, c, r)
		return nil
	}, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), slowRetries())
}

// placeLate ignores the outcome, because the next comparison finds the record if it was stored.
func placeLate(ctx context.Context, c *kgo.Client, behind *kgo.Record) {
	writer := placed.NewWriter(c)
	if found, _ := writer.Partitions(ctx, behind.Topic); found[behind.Topic] != nil {
		p := found[behind.Topic][behind.Partition]
		p.Add(&placed.Record{Offset: p.End(), Timestamp: time.Now().UnixMilli(), Key: behind.Value, Value: []byte("late")})
		_ = writer.Flush(ctx, p)
	}
}

// finish checks the migration after its faults. It writes only to first partitions, so that others may
// still end with a gap.
func (m *migration) finish(ctx context.Context) error {
	for _, t := range m.topics {
		if err := retry(ctx, func() error { return m.writeOrdinary(ctx, t, 0) }); err != nil {
			return fmt.Errorf("write to the promoted topic %s: %w", t.name, err)
		}
		m.Acks += len(t.committed)
	}
	if err := m.checkCopies(ctx, m.to); err != nil {
		return err
	}
	defer func() { m.Reads += m.group.reads }()
	return m.group.consumeUpTo(ctx, m.to, m.random, m.orders.ordinary[len(m.orders.ordinary)-1])
}

func (m *migration) checkCopies(ctx context.Context, target *Workload) error {
	for _, t := range m.topics {
		if err := t.check(ctx, m.from, target); err != nil {
			return err
		}
	}
	return nil
}
