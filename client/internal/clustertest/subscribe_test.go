package clustertest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

func boundedContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testcluster.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// appendTo appends an event to a stream of the topic t.
func appendTo(t *testing.T, c *client.Client, key, id, kind string) client.AppendResult {
	t.Helper()
	event := client.Event{ID: id, Type: kind, Source: "/s", Data: []byte("{\n \"a\": 1}")}
	at, err := c.Stream("t", key).Append(boundedContext(t), client.ExpectAny, event)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

func TestReadEvents(t *testing.T) {
	c := onNode(t)
	create(t, c, "t", 1)
	for i, key := range []string{"a/1", "b", "a/2 ü", "a/1", "a/1"} {
		appendTo(t, c, key, fmt.Sprint(i), []string{"x", "y", "z"}[i%3])
	}
	for want, request := range map[string]client.EventsRequest{
		"01234": {Limit: 2},
		"43210": {Limit: 2, Backward: true},
		"0234":  {Filter: client.EventFilter{Prefix: "a/"}},
		"034":   {Filter: client.EventFilter{Prefix: "a/", Types: []string{"x", "y"}}, Limit: 1},
		"":      {After: client.CursorEnd},
	} {
		got := ""
		for {
			page, more, err := c.ReadEvents(boundedContext(t), "t", request)
			if err != nil {
				t.Fatal(err)
			}
			for _, event := range page.Events {
				got += event.ID
			}
			if request.After = page.Cursor; !more {
				break
			}
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A read and a subscription of a topic return an event as a read of its stream does.
func TestEventsOfATopicNameTheirStream(t *testing.T) {
	c, ctx := onNode(t), boundedContext(t)
	create(t, c, "t", 3)
	for _, key := range []string{"a/1 ü\n", "\xff\x00", "50%"} {
		end, _, err := c.ReadEvents(ctx, "t", client.EventsRequest{After: client.CursorEnd})
		if err != nil {
			t.Fatal(err)
		}
		at := appendTo(t, c, key, "1", "x")
		want := []client.TopicEvent{{Event: must(c.Stream("t", key).All(ctx))[0], Key: key, Partition: at.Partition}}
		read, _, err := c.ReadEvents(ctx, "t", client.EventsRequest{After: end.Cursor})
		if diff := cmp.Diff(want, read.Events); err != nil || diff != "" {
			t.Errorf("read of %q: %v\n%s", key, err, diff)
		}
		for page, err := range c.Subscribe(ctx, "t", client.TopicSubscription{After: end.Cursor}) {
			if diff := cmp.Diff(want, page.Events); err != nil || diff != "" {
				t.Errorf("subscription of %q: %v\n%s", key, err, diff)
			}
			break
		}
	}
}

// Each node is killed in turn, so both subscriptions lose their node at least twice.
func TestSubscriptionsSurviveTheirNode(t *testing.T) {
	cluster := testcluster.Embedded(t, 3)
	c, ctx := must(client.New(cluster.ClientConfig())), boundedContext(t)
	defer c.Close()
	create(t, c, "t", 3)
	appendTo(t, c, "k0", "before", "wanted")
	filter := client.EventFilter{Types: []string{"wanted"}, Prefix: "k"}
	nextPage, stop := iter.Pull2(c.Subscribe(ctx, "t", client.TopicSubscription{After: client.CursorEnd, Filter: filter}))
	defer stop()
	if page, err, _ := nextPage(); err != nil || len(page.Events) > 0 {
		t.Fatalf("the first page: %+v, %v", page, err)
	}
	nextEvent, stop := iter.Pull2(c.Stream("t", "k0").Subscribe(ctx, client.StreamSubscription{From: 1, Types: filter.Types}))
	defer stop()
	want, got := map[string][]string{}, map[string][]string{}
	for round := range 4 {
		if round > 0 {
			cluster.Kill(round)
		}
		for i := range 8 {
			key, id := fmt.Sprint("k", i%4), fmt.Sprint(round, "-", i)
			appendTo(t, c, key, id, "wanted")
			appendTo(t, c, key, id+"-other", "other")
			want[key] = append(want[key], id)
		}
		appendTo(t, c, "elsewhere", fmt.Sprint(round), "wanted")
		for count := 0; count < 8; {
			page, err, _ := nextPage()
			if err != nil {
				t.Fatal(err)
			}
			for _, event := range page.Events {
				if event.ID != "before" { // A node that lags has an earlier end.
					got[event.Key] = append(got[event.Key], event.ID)
					count++
				}
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("round %d:\n%s", round, diff)
		}
		for _, id := range want["k0"][2*round:] {
			if event, err, _ := nextEvent(); err != nil || event.ID != id {
				t.Fatalf("the stream has %q, %v; want %q", event.ID, err, id)
			}
		}
		if round > 0 {
			cluster.Start(round)
			cluster.AwaitReady()
		}
	}
}

// The topic is replaced while the subscribers have no connection, so no node can warn them.
func TestSubscriptionsOfARecreatedTopic(t *testing.T) {
	cluster := testcluster.Embedded(t, 1)
	c, ctx := must(client.New(cluster.ClientConfig())), boundedContext(t)
	defer c.Close()
	create(t, c, "t", 1)
	appendTo(t, c, "k", "old", "x")
	nextPage, stop := iter.Pull2(c.Subscribe(ctx, "t", client.TopicSubscription{}))
	defer stop()
	nextEvent, stop := iter.Pull2(c.Stream("t", "k").Subscribe(ctx, client.StreamSubscription{}))
	defer stop()
	for page := (client.EventPage{}); len(page.Events) == 0; {
		var err error
		if page, err, _ = nextPage(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err, _ := nextEvent(); err != nil {
		t.Fatal(err)
	}
	cluster.Kill(1)
	cluster.StartAll()
	k := must(kgo.NewClient(kgo.SeedBrokers(cluster.Brokers()...)))
	defer k.Close()
	must(kadm.NewClient(k).DeleteTopic(ctx, "t"))
	for _, err := range c.Subscribe(ctx, "t", client.TopicSubscription{}) {
		if !client.IsUnknownTopic(err) {
			t.Fatalf("a deleted topic: %v", err)
		}
	}
	create(t, c, "t", 1)
	appendTo(t, c, "k", "new-0", "x")
	appendTo(t, c, "k", "new-1", "x")
	_, ofTopic, _ := nextPage()
	_, ofStream, _ := nextEvent()
	if slices.ContainsFunc([]error{ofTopic, ofStream}, func(err error) bool { return !errors.Is(err, client.ErrInvalidCursor) }) {
		t.Errorf("the topic: %v; the stream: %v; want %v", ofTopic, ofStream, client.ErrInvalidCursor)
	}
}
