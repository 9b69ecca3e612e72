package clustertest

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/client"
)

// TestEventWithoutData appends events without data and reads them.
func TestEventWithoutData(t *testing.T) {
	c := onNode(t)
	create(t, c, "t", 1)
	for i, in := range []client.Event{
		{ID: "1", Type: "order.cancelled", Source: "/s"},
		{ID: "2", Type: "order.cancelled", Source: "/s", ContentType: "image/png"},
		{ID: "3", Type: "order.cancelled", Source: "/s", Data: []byte("null")},
	} {
		stream := c.Stream("t", "k")
		if _, err := stream.Append(t.Context(), client.Expected(i-1), in); err != nil {
			t.Fatalf("event %s: %v", in.ID, err)
		}
		events, _, err := stream.Read(t.Context(), client.ReadRequest{From: int64(i)})
		if err != nil || len(events) != 1 || (events[0].Data == nil) != (in.Data == nil) {
			t.Errorf("event %s: %+v, %v", in.ID, events, err)
		}
	}
}

// TestIDsOfTwoSources checks that an event is identified by its source and id together.
func TestIDsOfTwoSources(t *testing.T) {
	c := onNode(t)
	create(t, c, "t", 1)
	stream := c.Stream("t", "k")
	event := func(source string) client.Event {
		return client.Event{ID: "1", Type: "t", Source: source, Data: []byte(`1`)}
	}
	if _, err := stream.Append(t.Context(), client.ExpectNone, event("/a")); err != nil {
		t.Fatal(err)
	}
	var conflict *client.ConflictError
	if at, err := stream.Append(t.Context(), client.ExpectNone, event("/b")); !errors.As(err, &conflict) || len(conflict.Unseen) != 1 {
		t.Errorf("the same id of another source: %+v, %v", at, err)
	}
	if at, err := stream.Append(t.Context(), 0, event("/b"), event("/c")); err != nil || at.FirstVersion != 1 || at.LastVersion != 2 {
		t.Errorf("both in one append: %+v, %v", at, err)
	}
	if at, err := stream.Append(t.Context(), client.ExpectNone, event("/a")); err != nil || !at.Duplicate {
		t.Errorf("retry: %+v, %v", at, err)
	}
}

// TestEveryKeyCanBeRead writes and reads keys with characters that have a meaning in URLs.
func TestEveryKeyCanBeRead(t *testing.T) {
	c := onNode(t)
	create(t, c, "t", 3)
	for _, key := range []string{"a%40b", "%2525", "100%", "a/b", "..", ".", "a b+c", "ä€😀", "\x00\xff", "?x=1#y", "-", `"`} {
		stream := c.Stream("t", key)
		if _, err := stream.Append(t.Context(), client.ExpectNone, client.Event{ID: "1", Type: "t", Source: "/s"}); err != nil {
			t.Errorf("append to %q: %v", key, err)
			continue
		}
		if events, err := stream.All(t.Context()); err != nil || len(events) != 1 {
			t.Errorf("read %q: %+v, %v", key, events, err)
		}
	}
}
