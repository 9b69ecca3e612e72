package clustertest

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestTruncate(t *testing.T) {
	c, err := client.New(testcluster.Embedded(t, 1).ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, stream := t.Context(), c.Stream("t", "k")
	if err := c.CreateTopics(ctx, client.Topic{Name: "t", Partitions: 1, Configs: map[string]string{"eventstore.enable": "true"}}); err != nil {
		t.Fatal(err)
	}
	if err := c.CreateTopics(ctx, client.Topic{Name: "t", Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}}); !errors.Is(err, client.ErrTagsNotIndexed) {
		t.Errorf("creating the topic again with tags: %v", err)
	}
	if _, err := stream.Truncate(ctx, client.ExpectAny, 1); !errors.Is(err, client.ErrStreamNotFound) {
		t.Errorf("without a stream: %v", err)
	}
	for _, id := range []string{"a", "b", "c"} {
		if _, err := stream.Append(ctx, client.ExpectAny, client.Event{ID: id, Type: "e", Source: "/s"}); err != nil {
			t.Fatal(err)
		}
	}
	_, err = stream.Truncate(ctx, 1, 2)
	if conflict, ok := errors.AsType[*client.ConflictError](err); !ok || conflict.Actual != 2 {
		t.Errorf("at another version: %v", err)
	}
	if got, err := stream.Truncate(ctx, 2, 2); err != nil || got != (client.TruncateResult{Start: 2, Version: 3}) {
		t.Fatalf("got %+v, %v", got, err)
	}
	events, err := stream.All(ctx)
	if err != nil || len(events) != 2 || events[0].ID != "c" {
		t.Fatalf("got %+v, %v", events, err)
	}
	if marker, ok := events[1].Truncation(); !ok || marker != (client.Truncation{Before: 2}) {
		t.Errorf("the marker is %+v", events[1])
	}
	_, _, err = stream.Read(ctx, client.ReadRequest{From: 1})
	if truncated, ok := errors.AsType[*client.TruncatedError](err); !ok || truncated.Start != 2 {
		t.Errorf("below the start: %v", err)
	}
	for range 2 {
		if got, err := stream.Truncate(ctx, client.ExpectAny, client.End); err != nil || got != (client.TruncateResult{Start: 4, Version: 4}) {
			t.Errorf("at the end: %+v, %v", got, err)
		}
	}
	first, err := stream.Erase(ctx, client.ExpectAny, client.End)
	again, errAgain := stream.Erase(ctx, client.ExpectAny, client.End)
	if err != nil || errAgain != nil || first.Start != 4 || again != first {
		t.Errorf("erased with %+v, %v, and again with %+v, %v", first, err, again, errAgain)
	}
}
