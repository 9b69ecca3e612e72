package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/services/state"
)

const soldForOne = `{"Price":1}`

// A till is a service with two partitions that appends one event for each record of the topic "sales".
// The test assigns the partitions, so a partition's checkpoint stays outdated for as long as it needs.
type till struct {
	*house
	kafka *kgo.Client
	disk  vfs.FS
	sent  int64 // to the newest partition
	// partition is the newest one of "sales". It gets all records.
	partition int32
	afterTerm func(*session) // may be nil
}

func withTill(t *testing.T, test func(*till)) {
	withHouse(t, func(h *house) {
		kafka, err := kgo.NewClient(kgo.SeedBrokers("n:9092"), kgo.Dialer(h.dial), kgo.DefaultProduceTopic("sales"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		h.must(err)
		defer kafka.Close()
		h.must(h.log.CreateTopics(h.t.Context(), client.Topic{Name: "sales", Partitions: 1}))
		test(&till{house: h, kafka: kafka, disk: vfs.NewMem()})
	})
}

func (l *till) send(values ...string) {
	for _, value := range values {
		l.sent++
		r := kgo.KeyStringRecord(fmt.Sprint(l.sent), value)
		r.Partition = l.partition
		l.must(l.kafka.ProduceSync(l.t.Context(), r).FirstErr())
	}
}

func (l *till) addPartition() {
	added, err := kadm.NewClient(l.kafka).CreatePartitions(l.t.Context(), 1, "sales")
	l.must(errors.Join(err, added.Error()))
	l.partition, l.sent = l.partition+1, 0
	l.kafka.PurgeTopicsFromProducing("sales")
	time.Sleep(6 * time.Minute) // The clients' metadata expires.
}

func (l *till) expireAll() {
	deleted, err := kadm.NewClient(l.kafka).DeleteRecords(l.t.Context(), kadm.Offsets{"sales": {l.partition: {Topic: "sales", Partition: l.partition, At: l.sent}}})
	l.must(errors.Join(err, deleted.Error()))
}

// recreateAsCopy replaces "sales" with an empty copy. The result fills it from a source that has only offset 5.
func (l *till) recreateAsCopy() (fill func()) {
	ctx := l.t.Context()
	l.must(l.log.DeleteTopic(ctx, "sales"))
	l.must(l.log.CreateTopics(ctx, client.Topic{Name: "sales", Partitions: 1, Configs: map[string]string{placed.SourceConfig: "a file"}}))
	return func() {
		writer := placed.NewWriter(l.kafka)
		found, err := writer.Partitions(ctx, "sales")
		l.must(err)
		p := found["sales"][0]
		p.Add(&placed.Record{Offset: 5, Timestamp: time.Now().UnixMilli(), Key: []byte("k"), Value: []byte(soldForOne)})
		p.TrimTo(5)
		l.must(writer.Flush(ctx, p))
		l.sent = 6
	}
}

func (l *till) openCopy() {
	l.must(placed.OpenCopies(l.t.Context(), l.kafka, placed.Copy{Name: "sales", Origin: `{"ends":[6]}`}))
}

func (l *till) expectEvents(want int64) {
	l.t.Helper()
	if end, err := l.log.EndOffsets(l.t.Context(), "till"); err != nil || end.Events() != want {
		l.t.Errorf("%d events for %d inputs: %v", end.Events(), want, err)
	}
}

// runTerm runs an instance on a directory for one term, checks the error of its exit, and returns its log.
func (l *till) runTerm(dir string, want error, assigned ...int32) string {
	l.t.Helper()
	c := NewEntity[soldLot]("till")
	c.SetTopic("till", 2)
	Event(c, "sold", func(*soldLot, soldLot) {})
	On(c, "sales", "", nil, func(d *Decider, _, e soldLot) error { return d.Append(e) })
	c.StartAt("sales", "", time.Time{})
	var logged strings.Builder
	ctx := l.t.Context()
	config := Config{Client: l.log, State: state.Config{FS: l.disk, Dir: dir}, Logger: slog.New(slog.NewTextHandler(&logged, nil))}
	service := New(c.Definition(), config)
	l.must(service.admit(ctx))
	l.must(l.log.CreateTopics(ctx, c.Topics()...))
	database, err := state.Open(config.State)
	l.must(err)
	core := NewCore(service.definition, database)
	l.must(core.Recover())
	s := service.newSession(ctx, core)
	l.must(s.start(s.ctx, dir, nil))
	end := s.member.startTerm(s.ctx, assigned, 2)
	time.Sleep(5 * time.Second)
	end()
	if l.afterTerm != nil {
		l.afterTerm(s)
	}
	if err := context.Cause(s.ctx); !errors.Is(err, want) {
		l.t.Errorf("directory %s with partitions %v: exit with %v, want %v", dir, assigned, err, want)
	}
	s.fail(nil)
	s.writer.queues.Close()
	s.background.close()
	s.shared.producer.Close()
	l.must(errors.Join(s.store.close(), database.Close()))
	return logged.String()
}

func (l *till) expectMissed(logged string, from, to int) {
	l.t.Helper()
	if want := fmt.Sprintf("topic=sales partition=%d from=%d to=%d", l.partition, from, to); !strings.Contains(logged, want) {
		l.t.Errorf("the log lacks %q:\n%s", want, logged)
	}
}

// loseFirstInput checks that the directory "old" stops at the loss, and that a new one logs it and goes on.
func (l *till) loseFirstInput() {
	l.t.Helper()
	l.send(soldForOne)
	l.expireAll()
	l.runTerm("old", client.ErrOutOfRange, 0, 1)
	l.expectMissed(l.runTerm("new", nil, 0, 1), 0, 1)
}

func TestExpiredInputs(t *testing.T) {
	for name, test := range map[string]func(*till){
		"a new directory takes over an expired checkpoint": func(l *till) {
			l.send(soldForOne)
			l.runTerm("old", nil, 0, 1)
			l.send(soldForOne)
			l.expireAll()
			l.send(soldForOne, soldForOne, soldForOne, soldForOne)
			l.runTerm("old", client.ErrOutOfRange, 0, 1)
			l.expectMissed(l.runTerm("new", nil, 0), 1, 2)
			l.expectMissed(l.runTerm("new", nil, 0, 1), 1, 2)
			l.expectEvents(5)
			l.send(soldForOne)
			l.expireAll()
			l.runTerm("new", client.ErrOutOfRange, 0, 1)
		},
		"another owner's expired parked input hides no loss": func(l *till) {
			l.send(soldForOne, "not JSON", soldForOne)
			l.runTerm("old", nil, 0, 1)
			l.expireAll()
			l.runTerm("new", nil, 0)
			l.runTerm("new", nil, 0)
			l.send(soldForOne)
			l.expireAll()
			l.runTerm("new", client.ErrOutOfRange, 0)
		},
		"the first inputs of a topic": func(l *till) {
			l.runTerm("old", nil, 0, 1)
			l.loseFirstInput()
		},
		"the first inputs of an added partition": func(l *till) {
			l.send(soldForOne)
			l.runTerm("old", nil, 0, 1)
			l.addPartition()
			l.loseFirstInput()
		},
		"the first inputs after a start on an expired topic": func(l *till) {
			l.send(soldForOne)
			l.expireAll()
			l.runTerm("old", nil, 0)
			l.send(soldForOne)
			l.expireAll()
			l.runTerm("old", client.ErrOutOfRange, 0, 1)
		},
		"a copy gets its start while the service is down": func(l *till) {
			fill := l.recreateAsCopy()
			l.runTerm("old", nil, 0, 1)
			fill()
			l.openCopy()
			l.runTerm("old", nil, 0, 1)
			l.expectEvents(1)
		},
		"a copy gets its start while the service reads it": func(l *till) {
			fill := l.recreateAsCopy()
			l.afterTerm = func(s *session) { // A live reader may or may not get the record before the start moves.
				fill()
				for _, want := range []error{restart(copyStarted), client.ErrOutOfRange} {
					if err := s.member.owner.restartForCopies(s.ctx, client.ErrOutOfRange); !errors.Is(err, want) {
						l.t.Errorf("got %v, want %v", err, want)
					}
				}
			}
			l.runTerm("old", nil, 0, 1)
			l.afterTerm = nil
			l.runTerm("old", nil, 0, 1)
			l.expectEvents(1)
		},
		"the first inputs after the opening of a copy": func(l *till) {
			fill := l.recreateAsCopy()
			l.runTerm("old", nil, 0, 1)
			fill()
			l.openCopy()
			l.send(soldForOne)
			l.expireAll()
			l.runTerm("old", client.ErrOutOfRange, 0, 1)
		},
		"a new service has missed nothing": func(l *till) {
			l.send(soldForOne)
			l.expireAll()
			if logged := l.runTerm("a", nil, 0) + l.runTerm("a", nil, 0, 1) + l.runTerm("b", nil, 1); strings.Contains(logged, "expired") {
				l.t.Error(logged)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { withTill(t, test) })
	}
}

// Deleting the directory does not get a service past the removed events of a trusted topic, so it must not advise only that.
func TestStepAfterRemoval(t *testing.T) {
	for isTrusted, advice := range map[bool]string{false: "to go on without removed inputs, delete", true: "needs all events of sales, so restore"} {
		withTill(t, func(l *till) {
			release := auction{arrange: func([]Component) []Component {
				c := NewEntity[soldLot]("till")
				if isTrusted {
					c.Trust("sales", "shop")
				}
				On(c, "sales", "sold", nil, func(*Decider, soldLot, soldLot) error { return nil })
				c.StartAt("sales", "sold", time.Time{})
				return []Component{c}
			}}
			exit := func(keepDisk bool) error {
				err := l.deploy(0, release, keepDisk)
				time.Sleep(10 * time.Second)
				return errors.Join(err, l.instances[0].Load().stop())
			}
			l.send(soldForOne)
			l.must(exit(false))
			l.send(soldForOne, soldForOne)
			l.expireAll()
			if err := exit(true); err == nil || !strings.Contains(err.Error(), advice) {
				l.t.Errorf("trusted: %t: the service exits with %v, want %q", isTrusted, err, advice)
			}
			if err := exit(false); (err != nil) != isTrusted || isTrusted && !strings.Contains(err.Error(), advice) {
				l.t.Errorf("trusted: %t: with an empty directory, the service exits with %v", isTrusted, err)
			}
		})
	}
}
