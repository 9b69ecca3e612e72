package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

// createSchool creates a topic with tags, which a new cluster allows once all nodes have joined.
func createSchool(t *testing.T, c *client.Client) {
	t.Helper()
	testcluster.Eventually(t, "a topic with tags", func(ctx context.Context) error {
		return c.CreateTopics(ctx, client.Topic{Name: "school", Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}})
	})
}

func tagged(key, id, kind string, tags ...string) client.TopicEvent {
	event := client.TopicEvent{Key: key, ID: id, Type: kind, Source: "/s", Data: []byte(`{"a": "<"}`)}
	err := event.SetTags(tags...)
	return must(event, err)
}

func idsOf(page client.EventPage) string {
	var ids strings.Builder
	for _, event := range page.Events {
		ids.WriteString(event.ID)
	}
	return ids.String()
}

func TestAppendToSeveralStreams(t *testing.T) {
	c, ctx := onNode(t), boundedContext(t)
	createSchool(t, c)
	query := client.Query{{Tags: []string{"p"}}}
	request := client.TopicAppend{
		Events:    []client.TopicEvent{tagged("a", "1", "x"), tagged("b\n", "2", "x", "p", "q"), tagged("a", "3", "x")},
		Expected:  map[string]client.Expected{"a": client.ExpectNone, "unwritten": client.ExpectNone},
		Condition: &client.Condition{FailIfEventsMatch: query},
	}
	for _, repeated := range []bool{false, true} {
		got, err := c.Append(ctx, "school", request)
		page := must(c.ReadQuery(ctx, "school", query))
		want := client.TopicAppendResult{Position: 3, Cursor: page.Cursor, Versions: map[string]int64{"a": 1, "b\n": 0}, Duplicate: repeated}
		if diff := cmp.Diff(want, got); err != nil || diff != "" || idsOf(page) != "2" || page.Position != 3 {
			t.Fatalf("%v, read %+v\n%s", err, page, diff)
		}
		if e := page.Events[0]; e.Key != "b\n" || !slices.Equal(e.Tags(), []string{"p", "q"}) || string(e.Data) != `{"a": "<"}` {
			t.Errorf("read %+v", e)
		}
	}
	next := []client.TopicEvent{tagged("\xff", "4", "x")}
	for expected, unseen := range map[client.Expected]int{0: 1, client.ExpectNone: 2} {
		_, err := c.Append(ctx, "school", client.TopicAppend{Events: next, Expected: map[string]client.Expected{"a": expected}})
		if e, ok := errors.AsType[*client.ConflictError](err); !ok || e.Key != "a" || e.Expected != expected || e.Actual != 1 || len(e.Unseen) != unseen {
			t.Errorf("expected version %v: %#v", expected, err)
		}
	}
	request = client.TopicAppend{Events: next, Condition: &client.Condition{FailIfEventsMatch: query, AfterPosition: 1}}
	_, err := c.Append(ctx, "school", request)
	if e, ok := errors.AsType[*client.ConditionError](err); !ok || e.Position != 2 {
		t.Errorf("before the matching event: %v", err)
	}
	request.Condition.AfterPosition = 2
	if got, err := c.Append(ctx, "school", request); err != nil || got.FirstOffset != 3 {
		t.Errorf("after the matching event: %+v, %v", got, err)
	}
	if events, err := c.Stream("school", "\xff").All(ctx); err != nil || len(events) != 1 {
		t.Errorf("the stream with a binary key: %v, %v", events, err)
	}
}

func TestRejectedTopicAppends(t *testing.T) {
	c, ctx := onNode(t), boundedContext(t)
	createSchool(t, c)
	create(t, c, "wide", 2)
	create(t, c, "plain", 1)
	events := []client.TopicEvent{tagged("a", "1", "x")}
	for _, test := range []struct {
		topic     string
		condition *client.Condition
		want      error
	}{
		{"wide", nil, client.ErrSeveralPartitions},
		{"plain", &client.Condition{}, client.ErrTagsNotIndexed},
		{"school", &client.Condition{After: must(c.ReadQuery(ctx, "plain", nil)).Cursor}, client.ErrInvalidCursor},
	} {
		if _, err := c.Append(ctx, test.topic, client.TopicAppend{Events: events, Condition: test.condition}); !errors.Is(err, test.want) {
			t.Errorf("%s, %+v: %v, want %v", test.topic, test.condition, err, test.want)
		}
	}
	for want, request := range map[string]client.TopicAppend{
		"at least one event": {},
		"set its Key":        {Events: []client.TopicEvent{tagged("", "1", "x")}},
		"not UTF-8":          {Events: events, Expected: map[string]client.Expected{"\xff": client.ExpectNone}},
		"invalid tag":        {Events: events, Condition: &client.Condition{FailIfEventsMatch: client.Query{{Tags: []string{"\xff"}}}}},
		"CursorEnd":          {Events: events, Condition: &client.Condition{After: client.CursorEnd}},
		"position 9":         {Events: events, Condition: &client.Condition{AfterPosition: 9}},
		"either":             {Events: events, Condition: &client.Condition{After: "c", AfterPosition: 1}},
	} {
		if _, err := c.Append(ctx, "school", request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if ids := idsOf(must(c.ReadQuery(ctx, "school", nil))); ids != "" {
		t.Errorf("stored %s", ids)
	}
}

func TestReadAndSubscribeByTags(t *testing.T) {
	c, ctx := onNode(t), boundedContext(t)
	createSchool(t, c)
	create(t, c, "plain", 1)
	for _, topic := range []string{"school", "plain"} {
		must(c.Stream(topic, "a").Append(ctx, client.ExpectNone,
			tagged("", "1", "x", "p").Event, tagged("", "2", "y", "p", "q&").Event, tagged("", "3", "y").Event, tagged("", "4", "z", "q&").Event))
		for want, filter := range map[string]client.EventFilter{
			"12":  {Tags: []string{"p"}},
			"2":   {Tags: []string{"p", "q&"}},
			"4":   {Tags: []string{"q&"}, Types: []string{"x", "z"}},
			"234": {Query: client.Query{{Types: []string{"y"}}, {Tags: []string{"q&"}}}},
		} {
			if page, _, err := c.ReadEvents(ctx, topic, client.EventsRequest{Filter: filter}); err != nil || idsOf(page) != want {
				t.Errorf("read of %s: %q, %v; want %q", topic, idsOf(page), err, want)
			}
			for page, err := range c.Subscribe(ctx, topic, client.TopicSubscription{Filter: filter}) {
				if err == nil && len(page.Events) == 0 {
					continue
				}
				if idsOf(page) != want {
					t.Errorf("subscription of %s: %q, %v; want %q", topic, idsOf(page), err, want)
				}
				break
			}
		}
	}
}

func TestReadQueryOfSeveralPages(t *testing.T) {
	c, ctx := onNode(t), boundedContext(t)
	createSchool(t, c)
	var want client.EventPage
	for i := range 1200 {
		want.Events = append(want.Events, tagged("a", fmt.Sprint(i), "x", "p"))
	}
	for events := range slices.Chunk(want.Events, 400) {
		want.Cursor = must(c.Append(ctx, "school", client.TopicAppend{Events: events})).Cursor
	}
	if got, err := c.ReadQuery(ctx, "school", client.Query{{Tags: []string{"p"}}}); err != nil || idsOf(got) != idsOf(want) || got.Cursor != want.Cursor {
		t.Errorf("%d events up to position %d, %v", len(got.Events), got.Position, err)
	}
}
