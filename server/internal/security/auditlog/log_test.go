package auditlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A memoryTopic keeps what is appended.
type memoryTopic struct {
	t       *testing.T
	mu      sync.Mutex
	broken  bool
	entries [4][]entry
}

func (m *memoryTopic) setBroken(broken bool) {
	m.mu.Lock()
	m.broken = broken
	m.mu.Unlock()
}

func (m *memoryTopic) AppendInternal(ctx context.Context, name string, partition int32, builder *record.Builder) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken {
		return errors.New("no leader")
	}
	batch, err := builder.AppendBatch(nil, nil)
	if err != nil || name != access.AuditTopic {
		return fmt.Errorf("topic %s: %w", name, err)
	}
	for r, err := range new(record.Codecs).Records(record.Batch(batch), len(batch)) {
		if err != nil {
			return err
		}
		var e entry
		if err := json.Unmarshal(r.Value, &e); err != nil {
			return err
		}
		if string(r.Key) != e.Principal {
			m.t.Errorf("key %q of %+v", r.Key, e)
		}
		m.entries[partition] = append(m.entries[partition], e)
	}
	return nil
}

func (m *memoryTopic) all(partition int) []entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]entry(nil), m.entries[partition]...)
}

var alice = &access.Client{Principal: "User:alice", Host: "10.0.0.1"}

func openLog(t *testing.T) (*Log, *memoryTopic, *bytes.Buffer) {
	topic, text := &memoryTopic{t: t}, &bytes.Buffer{}
	return Open(Config{Node: 1, Topic: topic, Logger: slog.New(slog.NewTextHandler(text, nil)), Metrics: metrics.NewAudit(nil)}), topic, text
}

func closeLog(t *testing.T, l *Log) {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

func TestEqualRefusalsAreCounted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, topic, _ := openLog(t)
		for range 1000 {
			l.Denied(alice, "produce", access.Write, access.Resource{Type: access.Topic, Name: "orders"})
		}
		l.LoginFailed(&access.Client{Principal: access.Anonymous, Host: "10.0.0.2"}, "PLAIN", "bob")
		synctest.Wait()
		if got := topic.all(partitionRefusals); len(got) != 2 || got[0].Count != 1 || got[0].ResourceName != "orders" || got[0].Operation != "Write" ||
			got[0].Principal != "User:alice" || got[0].Host != "10.0.0.1" || got[0].Allowed || got[1].Operation != "Authenticate" || got[1].ResourceName != "bob" {
			t.Errorf("at once: %+v", got)
		}
		time.Sleep(window)
		synctest.Wait()
		if got := topic.all(partitionRefusals); len(got) != 3 || got[2].Count != 999 || got[2].Since.IsZero() {
			t.Errorf("after the window: %+v", got)
		}
		l.Denied(alice, "produce", access.Write, access.Resource{Type: access.Topic, Name: "orders"})
		l.Denied(alice, "produce", access.Write, access.Resource{Type: access.Topic, Name: "orders"})
		closeLog(t, l)
		if got := topic.all(partitionRefusals); len(got) != 5 || got[4].Count != 1 {
			t.Errorf("after closing: %+v", got)
		}
	})
}

// TestFloodOfRefusals: one client tries many topics, and many clients try one. Others still get their records, and what gets none is counted.
func TestFloodOfRefusals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, topic, _ := openLog(t)
		const tries = 100_000
		for i := range tries {
			l.Denied(alice, "fetch", access.Read, access.Resource{Type: access.Topic, Name: strings.Repeat("x", 10_000) + fmt.Sprint(i)})
			l.Denied(alice, "fetch", access.Read, access.Resource{Type: access.Topic, Name: fmt.Sprint(i)})
		}
		l.Denied(&access.Client{Principal: "User:bob", Host: "10.0.0.2"}, "fetch", access.Read, access.Resource{Type: access.Topic, Name: "t"})
		for i := range tries {
			l.Denied(&access.Client{Principal: "User:eve", Host: fmt.Sprint(i)}, "fetch", access.Read, access.Resource{Type: access.Topic, Name: "t"})
		}
		time.Sleep(window)
		synctest.Wait()
		var counted, dropped int64
		bob := false
		got := topic.all(partitionRefusals)
		for i := range got {
			counted += got[i].Count
			dropped += got[i].Dropped
			bob = bob || got[i].Principal == "User:bob"
		}
		if most := maxRefusals + maxClients + 2; len(got) > most || !bob || counted+dropped != 3*tries+1 {
			t.Errorf("%d records of %d refusals, %d more dropped, bob's among them: %v", len(got), counted, dropped, bob)
		}
		if got := l.config.Metrics.Dropped.Value(); dropped < tries || got != dropped {
			t.Errorf("the records say that %d were dropped, the metric %d", dropped, got)
		}
		closeLog(t, l)
	})
}

// TestTopicCannotBeWritten: refusals do not wait and their memory is bounded. A change waits for some seconds, is in the node's log, and
// gets its record in the end.
func TestTopicCannotBeWritten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, topic, text := openLog(t)
		topic.setBroken(true)
		start := time.Now()
		for minute := range 200 {
			for i := range maxClients * maxRefusals / 16 {
				client := &access.Client{Principal: "User:eve", Host: fmt.Sprint(i % maxClients)}
				l.Denied(client, "fetch", access.Read, access.Resource{Type: access.Topic, Name: strings.Repeat("x", 200) + fmt.Sprint(minute, i)})
			}
			l.endWindow()
		}
		if time.Since(start) != 0 || l.denied.memory.Available() < 0 || l.config.Metrics.Dropped.Value() == 0 {
			t.Errorf("refusals took %v; %d bytes are free", time.Since(start), l.denied.memory.Available())
		}
		change := access.Change{Operation: access.Delete, Resource: access.Resource{Type: access.Topic, Name: "orders"}}
		l.Changed(alice, "delete_topics", change)
		if took := time.Since(start); took != DefaultAnswerTimeout || !strings.Contains(text.String(), `\"resourceName\":\"orders\"`) {
			t.Errorf("answered after %v; the node's log: %s", took, text)
		}
		l.Changed(alice, "delete_topics", change)
		if took := time.Since(start); took != DefaultAnswerTimeout {
			t.Errorf("the second change waited, too: %v", took-DefaultAnswerTimeout)
		}
		topic.setBroken(false)
		time.Sleep(retryBackoff)
		synctest.Wait()
		l.Changed(alice, "create_topics", change)
		if got := topic.all(partitionChanges); len(got) != 3 || got[0].Via != "delete_topics" || !got[0].Allowed || got[0].ID == got[1].ID {
			t.Errorf("in the topic: %+v", got)
		}
		closeLog(t, l)
		if free := l.denied.memory.Available(); free != maxQueuedBytes {
			t.Errorf("%d bytes are still in use", maxQueuedBytes-free)
		}
	})
}

func TestCloseDoesNotWaitForever(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, topic, _ := openLog(t)
		topic.setBroken(true)
		l.Denied(alice, "fetch", access.Read, access.TheCluster)
		start := time.Now()
		closeLog(t, l)
		if took := time.Since(start); took != closeTimeout {
			t.Errorf("closed after %v", took)
		}
	})
}

func TestLongDetailsAreLeftOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, topic, _ := openLog(t)
		details := map[string]any{"configs": strings.Repeat("x", maxEntryBytes)}
		l.Changed(alice, "alter_configs", access.Change{Operation: access.AlterConfigs, Resource: access.TheCluster, Details: details})
		if got := topic.all(partitionChanges); len(got) != 1 || got[0].Details["omitted"] == nil {
			t.Errorf("%d records", len(got))
		}
		closeLog(t, l)
	})
}

// One machine can have many users, ask about many others, and with IPv6 have many addresses. It
// must not fill the table of clients.
func TestOneMachineLeavesRoomForOthers(t *testing.T) {
	for name, flooder := range map[string]func(i int) access.Client{
		"users": func(i int) access.Client {
			return access.Client{Principal: access.UserPrincipal(fmt.Sprint(i)), Host: "2001:db8::1"}
		},
		"questions": func(i int) access.Client {
			return access.Client{Principal: "User:bob", Host: fmt.Sprintf("10.1.%d.%d", i/256, i%256), Asker: &access.Client{Principal: "User:eve", Host: "2001:db8::1"}}
		},
		"IPv6 addresses": func(i int) access.Client {
			return access.Client{Principal: "User:eve", Host: fmt.Sprintf("2001:db8::%x", i)}
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			l, topic, _ := openLog(t)
			for i := range 2 * maxClients {
				l.Denied(new(flooder(i)), "fetch", access.Read, access.TheCluster)
			}
			l.Denied(alice, "fetch", access.Read, access.TheCluster)
			l.LoginFailed(&access.Client{Host: "2001:db8::1"}, "PLAIN", "bob")
			synctest.Wait()
			got := topic.all(partitionRefusals)
			if last := got[len(got)-2:]; last[0].Principal != "User:alice" || last[1].ResourceName != "bob" {
				t.Errorf("after a flood of %s the last records are %+v", name, last)
			}
			closeLog(t, l)
		})
	}
}
