package server

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/segment"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// fillSegment writes to a topic until the next segment begins.
func fillSegment(t *testing.T, s *Server, topic string) {
	t.Helper()
	for active := s.log.Active(); s.log.Active() == active; {
		produceRecord(t, s, topic, nil, make([]byte, 900<<10))
	}
}

func appendEvent(t *testing.T, s *Server, key string, expected broker.Expected, id string) (eventstore.AppendResult, error) {
	t.Helper()
	return s.broker.Streams().Append(t.Context(), &eventstore.AppendRequest{
		Topic: "events", Key: []byte(key), Expected: expected, Events: []eventstore.Event{{ID: id, Value: []byte(id)}},
	})
}

// moveMiddleEvents writes events into three segments. Only the second one is otherwise dead, so its events move to the newest.
func moveMiddleEvents(t *testing.T, s *Server) {
	t.Helper()
	_, err := s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{
		{Name: "events", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: meta.KeyEventStore, Value: new("true")}}},
		{Name: "kept", Partitions: 1, ReplicationFactor: -1},
		{Name: "short", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: "retention.ms", Value: new("1000")}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []struct {
		events []string
		filler string
	}{{[]string{"a0"}, "kept"}, {[]string{"a1", "b0"}, "short"}, {[]string{"a2", "b1"}, "kept"}} {
		for _, id := range part.events {
			if _, err := appendEvent(t, s, id[:1], broker.ExpectAny, id); err != nil {
				t.Fatal(err)
			}
		}
		fillSegment(t, s, part.filler)
	}
	for range 9 {
		fillSegment(t, s, "short")
	}
	ticker, start := time.NewTicker(time.Second), time.Now()
	defer ticker.Stop()
	for slices.ContainsFunc(s.log.Segments(), func(info log.SegmentInfo) bool { return info.Number == 2 }) {
		if now := <-ticker.C; now.Sub(start) > 10*time.Minute {
			t.Fatal("the second segment stays")
		}
	}
}

// TestRecoverMovedEvents loses the segment that events were moved to. The loss is reported, and the streams go on after their newest
// events: a version that is missing before those is not given out again.
func TestRecoverMovedEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, pipes := vfs.NewMem(), network.NewPipes()
		s := open(t, onDisk(fs, pipes))
		moveMiddleEvents(t, s)
		newest := s.log.Active()
		closeNode(t, s)
		if err := fs.Remove(DefaultData + "/log/" + segment.Name(newest)); err != nil {
			t.Fatal(err)
		}
		found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
		if err != nil || !slices.Contains(found.Records, broker.LostRange{Topic: "events", From: 1, To: 3}) {
			t.Fatalf("recovery: %+v, %v", found, err)
		}
		for _, stale := range []struct {
			key, id  string
			expected broker.Expected
			actual   int64
		}{{"a", "a1", 0, 2}, {"b", "b0", broker.ExpectNone, 1}} {
			s = open(t, onDisk(fs, pipes))
			_, err := appendEvent(t, s, stale.key, stale.expected, stale.id)
			if conflict, ok := errors.AsType[*broker.ConflictError](err); !ok || conflict.Actual != stale.actual {
				t.Errorf("%s in the place of a lost event: %v", stale.id, err)
			}
			closeNode(t, s)
			if err := fs.RemoveAll(DefaultData + "/index"); err != nil {
				t.Fatal(err)
			}
		}
		s = open(t, onDisk(fs, pipes))
		defer closeNode(t, s)
		if result, err := appendEvent(t, s, "a", broker.ExpectAny, "a3"); err != nil || result.FirstVersion != 3 {
			t.Errorf("the next event: %+v, %v", result, err)
		}
		if result, err := appendEvent(t, s, "a", broker.ExpectAny, "a2"); err != nil || !result.Duplicate || result.FirstVersion != 2 {
			t.Errorf("an event after the gap, again: %+v, %v", result, err)
		}
		if result, err := appendEvent(t, s, "a", broker.ExpectAny, "a0"); err != nil || !result.Duplicate || result.FirstVersion != 0 {
			t.Errorf("an event before the gap, again: %+v, %v", result, err)
		}
		slice, err := s.broker.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "events", Key: []byte("a"), Limit: 10, MinVersion: -1})
		var got []string
		for _, e := range slice.Events {
			got = append(got, fmt.Sprintf("%d=%s", e.Version, e.Value))
		}
		if want := []string{"0=a0", "2=a2", "3=a3"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("the stream is %v, want %v: %v", got, want, err)
		}
	})
}

// The originals of gathered events take the place of their lost copies.
func TestRecoverGatheredEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, pipes := vfs.NewMem(), network.NewPipes()
		s := open(t, onDisk(fs, pipes))
		_, err := s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{
			{Name: "events", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: meta.KeyEventStore, Value: new("true")}}},
			{Name: "kept", Partitions: 1, ReplicationFactor: -1},
		}})
		if err != nil {
			t.Fatal(err)
		}
		const count = 20
		for i := range count {
			if _, err := appendEvent(t, s, "a", broker.ExpectAny, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
			produceRecord(t, s, "kept", nil, make([]byte, 10<<10))
		}
		want := values(t, s, "events")
		fillSegment(t, s, "kept")
		time.Sleep(5 * time.Minute)
		if err := s.replication.Group(1).Snapshot(); err != nil || s.broker.CompactionStats().GatheredRuns != count {
			t.Fatalf("%+v, %v", s.broker.CompactionStats(), err)
		}
		newest := s.log.Active()
		closeNode(t, s)
		if err := fs.Remove(DefaultData + "/log/" + segment.Name(newest)); err != nil {
			t.Fatal(err)
		}
		found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
		if err != nil || slices.ContainsFunc(found.Records, func(r broker.LostRange) bool { return r.Topic == "events" }) {
			t.Fatalf("recovery: %+v, %v", found, err)
		}
		s = open(t, onDisk(fs, pipes))
		defer closeNode(t, s)
		if got := values(t, s, "events"); len(got) != count || !slices.Equal(got, want) {
			t.Errorf("the events are %q, want %q", got, want)
		}
		if _, err := appendEvent(t, s, "a", count-1, "next"); err != nil {
			t.Error(err)
		}
	})
}
