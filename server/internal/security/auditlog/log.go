package auditlog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// DefaultAnswerTimeout outlasts an election with the default heartbeat timeout.
	DefaultAnswerTimeout = 5 * time.Second
	// closeTimeout is how long Close waits for what is queued.
	closeTimeout = 2 * time.Second
)

// The partitions of the topic.
const (
	partitionChanges  = 0
	partitionRefusals = 1
	// overflowDistance leads from either partition to its overflow, which is added when it is first needed.
	overflowDistance = 2
)

// A Topic appends to internal topics, as server/internal/partitions/broker does.
type Topic interface {
	AppendInternal(ctx context.Context, name string, partition int32, batch *record.Builder) error
}

// Config configures a Log.
type Config struct {
	Node    int32
	Topic   Topic
	Logger  *slog.Logger
	Metrics *metrics.Audit
	Now     func() time.Time // default: time.Now
	// AnswerTimeout is how long an administrative action waits for its record. Default: DefaultAnswerTimeout.
	AnswerTimeout time.Duration
	// IsAdministrator reports whether a client's changes are exempt from its share. Nil: none are.
	IsAdministrator func(*access.Client) bool
}

// A Log is a node's way to write the audit log. It implements access.Auditor.
type Log struct {
	config  Config
	start   string        // makes ids differ from those before a restart
	records atomic.Uint64 // so far, of this process

	changed, denied *writer
	refusals        refusals

	stop    context.CancelFunc
	closing chan struct{}
	once    sync.Once
	running sync.WaitGroup
}

// Open returns a log that writes until Close.
func Open(config Config) *Log {
	config.AnswerTimeout = cmp.Or(config.AnswerTimeout, DefaultAnswerTimeout)
	if config.Now == nil {
		config.Now = time.Now
	}
	l := &Log{config: config, start: strconv.FormatInt(config.Now().UnixMicro(), 36), closing: make(chan struct{})}
	l.refusals.clients = map[access.Client]map[refusal]*repetitions{}
	l.refusals.sources = map[source]int{}
	l.changed, l.denied = newWriter(&l.config, partitionChanges), newWriter(&l.config, partitionRefusals)
	ctx, stop := context.WithCancel(context.Background())
	l.stop = stop
	for _, w := range []*writer{l.changed, l.denied} {
		w.overflow = newWriter(&l.config, w.partition+overflowDistance)
		l.running.Go(func() { w.overflow.run(ctx, l.closing) }) // ends at Close
		l.running.Go(func() { w.run(ctx, l.closing) })          // ends at Close
	}
	return l
}

// Close writes what is queued, as far as that is possible soon. Nothing may be recorded any more.
func (l *Log) Close() error {
	l.once.Do(func() {
		l.refusals.mu.Lock()
		l.refusals.closed = true
		if l.refusals.timer != nil {
			l.refusals.timer.Stop()
		}
		l.refusals.mu.Unlock()
		l.endWindow()
		close(l.closing)
		limit := time.AfterFunc(closeTimeout, l.stop)
		l.running.Wait()
		limit.Stop()
		l.stop()
	})
	return nil
}

// Denied implements access.Auditor.
func (l *Log) Denied(c *access.Client, via string, o access.Operation, resource access.Resource) {
	l.refuse(c, via, refusal{operation: o.String(), resource: resource}, nil)
}

// LoginFailed implements access.Auditor.
func (l *Log) LoginFailed(c *access.Client, via, user string) {
	nobody := &access.Client{Principal: access.Anonymous, Host: c.Host}
	l.refuse(nobody, via, refusal{operation: "Authenticate", resource: access.Resource{Type: access.User, Name: user}}, nil)
}

// Changed implements access.Auditor.
func (l *Log) Changed(c *access.Client, via string, changes ...access.Change) {
	client := truncateClient(c)
	failing, exempt := false, l.config.IsAdministrator != nil && l.config.IsAdministrator(c)
	ctx, cancel := context.WithTimeout(context.Background(), l.config.AnswerTimeout)
	defer cancel()
	added := make([]queued, 0, len(changes))
	for i := range changes {
		change := &changes[i]
		if change.Rejected {
			l.refuse(c, via, refusal{operation: change.Operation.String(), resource: change.Resource, cause: truncate(change.Error), request: via}, change.Details)
			continue
		}
		q, err := l.encode(string(client.Principal), &entry{
			Principal: string(client.Principal), Host: client.Host, Via: via, Operation: change.Operation.String(),
			ResourceType: change.Resource.Type.String(), ResourceName: truncate(change.Resource.Name),
			Allowed: true, Details: change.Details, Error: truncate(change.Error),
		})
		w := l.changed
		if !exempt {
			w = w.withinShare(&q)
		}
		failing = failing || w.failing.Load() // Another action has found that out already.
		if err == nil {
			err = w.memory.Acquire(ctx, q.bytes(), l.config.AnswerTimeout)
		}
		if err != nil {
			l.config.Metrics.Dropped.Add(1)
			l.config.Logger.Error("audit: a change is only in this log", "record", string(q.value), "error", err)
			continue
		}
		q.written = make(chan struct{})
		w.add(q)
		added = append(added, q)
	}
	if failing {
		cancel() // one action has waited, others need not
	}
	for i := range added {
		select {
		case <-added[i].written:
			continue
		default:
		}
		select {
		case <-added[i].written:
		case <-ctx.Done():
			l.config.Logger.Warn("audit: a change is not in the topic yet", "record", string(added[i].value))
		}
	}
}

// encode makes a record of an entry.
func (l *Log) encode(key string, e *entry) (queued, error) {
	now := l.config.Now()
	e.ID = fmt.Sprintf("%d-%s-%d", l.config.Node, l.start, l.records.Add(1))
	e.Time, e.Node = now.UTC(), l.config.Node
	value, err := e.encode()
	l.config.Metrics.Records.Add(1)
	return queued{at: now, key: []byte(key), value: value}, err
}
