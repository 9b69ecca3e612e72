package eventstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// appendOf returns a request with an event for each value, which is also the event's id.
func appendOf(key string, expected streams.Expected, values ...string) *AppendRequest {
	request := &AppendRequest{Topic: "events", Key: []byte(key), Expected: expected}
	for _, value := range values {
		request.Events = append(request.Events, Event{ID: value, Value: []byte(value)})
	}
	return request
}

func readOf(key string) *ReadRequest {
	return &ReadRequest{Topic: "events", Key: []byte(key), Limit: MaxReadEvents, MinVersion: -1}
}

func mustAppend(t *testing.T, s *Store, request *AppendRequest) AppendResult {
	t.Helper()
	result, err := s.Append(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func mustRead(t *testing.T, s *Store, request *ReadRequest) Slice {
	t.Helper()
	slice, err := s.Read(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	return slice
}

// describe returns "version=value" for each event.
func describe(events []streams.StoredEvent) string {
	var list []string
	for i := range events {
		list = append(list, fmt.Sprintf("%d=%s", events[i].Version, events[i].Value))
	}
	return strings.Join(list, " ")
}

func TestAppendAndRead(t *testing.T) {
	onEachNode(t, func(t *testing.T, c *fakeCluster, s *Store) {
		if slice := mustRead(t, s, readOf("k")); len(slice.Events) > 0 || slice.LastVersion != -1 {
			t.Errorf("empty stream: %+v", slice)
		}
		mustAppend(t, s, appendOf("k", streams.ExpectNone, "a"))
		request := appendOf("k", 0, "b", "c")
		header := record.Header{Key: []byte("h"), Value: []byte("v")}
		request.Events[1] = Event{Headers: []record.Header{header}, Time: time.UnixMilli(5)}
		number := c.partitionOf("k").number
		if got, want := mustAppend(t, s, request), (AppendResult{FirstVersion: 1, LastVersion: 2, Partition: number, FirstOffset: 1}); got != want {
			t.Errorf("result %+v, want %+v", got, want)
		}
		read := readOf("k")
		read.From = 1
		want := Slice{LastVersion: 2, Events: []streams.StoredEvent{
			{
				Version: 1, Partition: number, Offset: 1, Timestamp: time.Now().UnixMilli(), Value: []byte("b"),
				Headers: []record.Header{{Key: []byte("ce_id"), Value: []byte("b")}},
			},
			{Version: 2, Partition: number, Offset: 2, Timestamp: 5, Headers: []record.Header{header}},
		}}
		if diff := cmp.Diff(want, mustRead(t, s, read)); diff != "" {
			t.Error(diff)
		}
	})
}

func TestReadRanges(t *testing.T) {
	onEachNode(t, func(t *testing.T, _ *fakeCluster, s *Store) {
		start := time.Now()
		for _, values := range [][]string{{"a", "b"}, {"c"}, {"d", "e"}} {
			mustAppend(t, s, appendOf("k", streams.ExpectAny, values...))
			time.Sleep(time.Second)
		}
		for want, request := range map[string]ReadRequest{
			"1=b 2=c":     {From: 1, Limit: 2},
			"":            {From: 5, Limit: 9},
			"4=e 3=d":     {From: -1, Limit: 2, Backward: true},
			"1=b 0=a":     {From: 1, Limit: 9, Backward: true},
			"0=a 1=b":     {Limit: 9, Until: start.Add(999 * time.Millisecond)},
			"2=c 1=b 0=a": {From: -1, Limit: 9, Backward: true, Until: start.Add(time.Second)},
		} {
			request.Topic, request.Key = "events", []byte("k")
			if slice := mustRead(t, s, &request); describe(slice.Events) != want || slice.LastVersion != 4 {
				t.Errorf("%+v: %q up to %d, want %q", request, describe(slice.Events), slice.LastVersion, want)
			}
		}
	})
}

func TestReadsSkipTruncatedEvents(t *testing.T) {
	onEachNode(t, func(t *testing.T, c *fakeCluster, s *Store) {
		mustAppend(t, s, appendOf("k", streams.ExpectAny, "a", "b", "c", "d"))
		c.streamStart = 2
		for want, request := range map[string]ReadRequest{
			"2=c 3=d": {},
			"3=d 2=c": {From: -1, Backward: true},
			"":        {From: 1, Backward: true},
		} {
			request.Topic, request.Key, request.Limit = "events", []byte("k"), 9
			if slice := mustRead(t, s, &request); describe(slice.Events) != want || slice.Start != 2 {
				t.Errorf("%+v: %q with start %d, want %q", request, describe(slice.Events), slice.Start, want)
			}
		}
	})
}

func TestReadSpansLookups(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		const count = 2*maxVersionsPerLookup + 1
		s := c.stores[leader]
		mustAppend(t, s, appendOf("k", streams.ExpectAny, make([]string, count)...))
		read := readOf("k")
		forward := mustRead(t, s, read).Events
		read.From, read.Backward = -1, true
		backward := mustRead(t, s, read).Events
		slices.Reverse(backward)
		if len(forward) != count || forward[count-1].Version != count-1 || describe(forward) != describe(backward) {
			t.Errorf("forward %s, backward %s", describe(forward), describe(backward))
		}
	})
}

func TestReadIsBoundedInBytes(t *testing.T) {
	onEachNode(t, func(t *testing.T, _ *fakeCluster, s *Store) {
		request := appendOf("k", streams.ExpectAny, "", "")
		request.Events[0].Value = make([]byte, maxReadBytes+1)
		mustAppend(t, s, request)
		if slice := mustRead(t, s, readOf("k")); len(slice.Events) != 1 || slice.LastVersion != 1 {
			t.Errorf("%d events up to version %d, want the first of two", len(slice.Events), slice.LastVersion)
		}
	})
}

func TestReadWaitsForAVersion(t *testing.T) {
	onEachNode(t, func(t *testing.T, _ *fakeCluster, s *Store) {
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for _, value := range []string{"a", "b"} {
				time.Sleep(time.Second)
				if _, err := s.Append(t.Context(), appendOf("k", streams.ExpectAny, value)); err != nil {
					t.Error(err)
				}
			}
		})
		read := readOf("k")
		read.MinVersion = 1
		if got := describe(mustRead(t, s, read).Events); got != "0=a 1=b" {
			t.Errorf("read %q", got)
		}
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		read.MinVersion = 2
		_, err := s.Read(ctx, read)
		if !errors.Is(err, apierr.ErrTimedOut) || !strings.Contains(err.Error(), "at version 1, not yet at 2") || time.Since(start) != time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestDeposedLeaderServesNoRead(t *testing.T) {
	onEachNode(t, func(t *testing.T, c *fakeCluster, s *Store) {
		c.partitionOf("k").failure = apierr.ErrNotLeader
		if _, err := s.Read(t.Context(), readOf("k")); !errors.Is(err, apierr.ErrNotLeader) {
			t.Errorf("error %v", err)
		}
	})
}

func TestConflictListsUnseenEvents(t *testing.T) {
	onEachNode(t, func(t *testing.T, _ *fakeCluster, s *Store) {
		mustAppend(t, s, appendOf("k", streams.ExpectNone, "a", "b", "c"))
		for expected, want := range map[streams.Expected]string{streams.ExpectNone: "0=a 1=b 2=c", 1: "2=c", 7: ""} {
			_, err := s.Append(t.Context(), appendOf("k", expected, "x"))
			conflict, ok := errors.AsType[*streams.ConflictError](err)
			if !ok || conflict.Expected != expected || conflict.Actual != 2 || describe(conflict.Unseen) != want {
				t.Errorf("expected version %v: %#v, want the events %q", expected, err, want)
			}
		}
	})
}

func TestAppendIsRetriedOnlyWithEventIDs(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		s := c.stores[follower]
		c.loseResponses = 1
		if result := mustAppend(t, s, appendOf("k", streams.ExpectAny, "a")); !result.Duplicate {
			t.Errorf("result of the retry: %+v", result)
		}
		c.loseResponses = 1
		if _, err := s.Append(t.Context(), appendOf("k", streams.ExpectAny, "b", "")); !errors.Is(err, apierr.ErrTimedOut) {
			t.Errorf("with an event without an id: %v", err)
		}
		c.loseResponses = 1
		if got := describe(mustRead(t, s, readOf("k")).Events); got != "0=a 1=b 2=" {
			t.Errorf("stored %q", got)
		}
	})
}

func TestInvalidRequests(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		s, longKey := c.stores[follower], make([]byte, streams.MaxKeyBytes+1)
		for i, test := range []struct {
			change func(*AppendRequest)
			want   error
		}{
			{func(r *AppendRequest) { r.Events = nil }, apierr.ErrInvalidRequest},
			{func(r *AppendRequest) { r.Events = make([]Event, MaxAppendEvents+1) }, apierr.ErrInvalidRequest},
			{func(r *AppendRequest) { r.Key = nil }, apierr.ErrInvalidRequest},
			{func(r *AppendRequest) { r.Key = longKey }, apierr.ErrInvalidRequest},
			{func(r *AppendRequest) { r.Expected = -3 }, apierr.ErrInvalidRequest},
			{func(r *AppendRequest) { r.Events[0].ID = strings.Repeat("x", streams.MaxEventIDBytes+1) }, apierr.ErrInvalidRequest},
			{func(r *AppendRequest) { r.Events[0].Value = make([]byte, 3<<20) }, apierr.ErrMessageTooLarge},
			{func(r *AppendRequest) { r.Topic = "plain" }, apierr.ErrNotEventStore},
			{func(r *AppendRequest) { r.Topic = "missing" }, apierr.ErrUnknownTopicOrPartition},
		} {
			request := appendOf("k", streams.ExpectAny, "a")
			test.change(request)
			if _, err := s.Append(t.Context(), request); !errors.Is(err, test.want) {
				t.Errorf("append %d: %v, want %v", i, err, test.want)
			}
		}
		for i, request := range []ReadRequest{
			{Limit: 0}, {Limit: MaxReadEvents + 1}, {Limit: 1, Key: longKey}, {Limit: 1, From: -1}, {Limit: 1, From: -2, Backward: true},
		} {
			request.Topic = "events"
			if _, err := s.Read(t.Context(), &request); !errors.Is(err, apierr.ErrInvalidRequest) {
				t.Errorf("read %d: %v", i, err)
			}
		}
		if c.request != nil {
			t.Error("an invalid request was forwarded")
		}
	})
}

// TestReleasedMessages pins the bytes that nodes of earlier releases send and expect. It also checks
// that a node rejects each truncation of a request.
func TestReleasedMessages(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		s := c.stores[follower]
		c.topics["events"].Partitions = make([]meta.PartitionInfo, 1)
		check := func(kind uint8, request, response string) {
			t.Helper()
			if string(c.request) != request || string(c.response) != response {
				t.Errorf("request %q and response %q, want %q and %q", c.request, c.response, request, response)
			}
			for n := range len(request) {
				if _, err := rpc.Call(t.Context(), c, leader, kind, rpc.Writer(request[:n])); !errors.Is(err, apierr.ErrInvalidRequest) {
					t.Errorf("the first %d bytes of %q: %v", n, request, err)
				}
			}
		}
		const thirtySeconds = "\xe0\xd4\x03"
		request := appendOf("k", streams.ExpectNone, "a", "b")
		request.Events[1].Time = time.UnixMilli(3)
		batch, err := s.encodeEvents(c.partitionOf("k"), request.Key, request.Events)
		if err != nil {
			t.Fatal(err)
		}
		defer batch.Release()
		mustAppend(t, s, request)
		check(kinds.CallAppendStream, "\x14\x01"+thirtySeconds+string(batch.Bytes()), "\x00\x00\x02\x00\x00")
		mustRead(t, s, &ReadRequest{Topic: "events", Key: []byte("k"), From: 2, Limit: 1, Backward: true})
		check(kinds.CallReadStream, "\x14\x02k\x04\x02\x02\x01\x00"+thirtySeconds, "\x00\x02\x02\x02\x00\x02\x06\x02b\x02\x0ace_id\x02b")
	})
}

// batchOf returns a batch with a record for each "key=value". The value is also the event's id, and
// an empty key stands for null.
func batchOf(t *testing.T, pairs ...string) record.Batch {
	t.Helper()
	builder := record.NewBuilder()
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		builder.Add(1, append([]byte(nil), key...), []byte(value), []record.Header{{Key: []byte("ce_id"), Value: []byte(value)}})
	}
	batch, err := builder.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// A producer's batch may fit into the topic's limit only because it is compressed.
func TestRepartitionStaysWithinTheLimitOfABatch(t *testing.T) {
	onEachNode(t, func(t *testing.T, c *fakeCluster, s *Store) {
		chosen := c.partitionOf("k")
		value := strings.Repeat("v", chosen.MaxBatchBytes()/5) // It is also the id, so three records exceed the limit.
		batch := batchOf(t, "k=a"+value, "k=b"+value, "k=c"+value)
		if err := s.Repartition(t.Context(), c.topics["events"], chosen, batch, false); err != nil {
			t.Fatal(err)
		}
		if chosen.next != 3 {
			t.Errorf("the partition has %d records, want 3", chosen.next)
		}
	})
}

func TestRepartition(t *testing.T) {
	onEachNode(t, func(t *testing.T, c *fakeCluster, s *Store) {
		chosen, other := c.partitionOf("k"), "l"
		for c.partitionOf(other) == chosen {
			other += "l"
		}
		mustAppend(t, s, appendOf("k", streams.ExpectAny, "a"))
		batch := batchOf(t, "k=a", other+"=x", "=keyless", "k=b", other+"=y")
		if err := s.Repartition(t.Context(), c.topics["events"], chosen, batch, false); err != nil {
			t.Fatal(err)
		}
		for key, want := range map[string]string{"k": "0=a 1=b", other: "0=x 1=y"} {
			if got := describe(mustRead(t, s, readOf(key)).Events); got != want {
				t.Errorf("stream %s has %q, want %q", key, got, want)
			}
		}
		if chosen.next != 3 {
			t.Errorf("the chosen partition has %d records, want two events and the keyless record", chosen.next)
		}

		c.partitionOf(other).failure = apierr.ErrNotLeader
		if err := s.Repartition(t.Context(), c.topics["events"], chosen, batchOf(t, "k=c", other+"=z"), false); !errors.Is(err, apierr.ErrTimedOut) {
			t.Errorf("a partly stored batch must have an unknown outcome: %v", err)
		}
	})
}
