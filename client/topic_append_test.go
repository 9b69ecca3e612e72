package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testcluster"
)

// createSchool creates a topic with tags, which a new cluster allows once all nodes have joined.
func createSchool(t *testing.T, c *client.Client) {
	t.Helper()
	testcluster.Eventually(t, "a topic with tags", func(ctx context.Context) error {
		return c.CreateTopics(ctx, client.Topic{Name: "school", Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}})
	})
}

func tagged(key, id, kind string, tags ...string) client.TopicEvent {
	event := client.TopicEvent{Key: key, Event: client.Event{ID: id, Type: kind, Source: "/s", Data: []byte(`{"a": "<"}`)}}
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

func TestSetTags(t *testing.T) {
	original := client.Event{Extensions: []client.Attribute{{Name: "tags", Value: " a, b c,"}, {Name: "x", Value: "y"}}}
	changed := original
	if err := changed.SetTags("d"); err != nil || !slices.Equal(changed.Tags(), []string{"d"}) || changed.Extension("x") != "y" {
		t.Errorf("%+v, %v", changed, err)
	}
	if got := original.Tags(); !slices.Equal(got, []string{"a", "b c"}) {
		t.Errorf("the original has the tags %q", got)
	}
	for _, tag := range []string{"", "a,b", " a", "\xff"} {
		if changed.SetTags(tag) == nil {
			t.Errorf("%q was accepted", tag)
		}
	}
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

func TestTopicAppendPassesOverOldAndFailingNodes(t *testing.T) {
	ctx, request := boundedContext(t), client.TopicAppend{Events: []client.TopicEvent{tagged("a", "1", "x")}}
	old := []*fakeServer{
		newFakeServer(t, httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`)),
		newFakeServer(t, httpResponse(http.StatusMethodNotAllowed, "")),
		newFakeServer(t, httpResponse(http.StatusNotImplemented, `{"type":"urn:stela:problem:not-supported"}`)),
	}
	if _, err := open(t, old...).Append(ctx, "t", request); !errors.Is(err, client.ErrOldNode) {
		t.Errorf("only old nodes: %v", err)
	}
	slow := newFakeServer(t, httpResponse(http.StatusGatewayTimeout, ""), httpResponse(http.StatusOK, `{"position":1}`))
	got, err := open(t, append(old, slow)...).Append(ctx, "t", request)
	if err != nil || !got.Duplicate || len(slow.bodies) != 2 || slow.bodies[0] != slow.bodies[1] {
		t.Errorf("%+v, %v after %q", got, err, slow.bodies)
	}
}

// Writers on all nodes compete for seats while each node in turn, and so the leader, is killed.
func TestConcurrentWritersKeepTheBoundary(t *testing.T) {
	cluster, ctx := testcluster.Embedded(t, 3), boundedContext(t)
	var clients []*client.Client
	for i := range 3 {
		config := cluster.ClientConfig()
		config.HTTP = slices.Concat(config.HTTP[i:], config.HTTP[:i])
		clients = append(clients, must(client.New(config)))
		defer clients[i].Close()
	}
	createSchool(t, clients[0])
	const students, courses = 10, 4 // These are enough students to fill every course.
	var accepted atomic.Int64
	for node := 1; node <= 3; node++ {
		var writers sync.WaitGroup
		finished := make(chan struct{}, students*courses)
		for i := range students * courses {
			writers.Go(func() {
				err := enroll(ctx, clients[i%3], fmt.Sprint(node, "s", i/courses), fmt.Sprint(node, "c", i%courses))
				if err == nil {
					accepted.Add(1)
				} else if !errors.Is(err, errCourseFull) && !errors.Is(err, errStudentBusy) {
					t.Error(err)
				}
				finished <- struct{}{}
			})
		}
		<-finished
		cluster.Kill(node)
		writers.Wait()
		cluster.Start(node)
		cluster.AwaitReady()
	}
	events, counts := must(clients[0].ReadQuery(ctx, "school", nil)).Events, map[string]int{}
	if want := 3 * courses * seatsPerCourse; len(events) != want || int(accepted.Load()) != want {
		t.Errorf("%d events and %d accepted requests, want %d", len(events), accepted.Load(), want)
	}
	for _, e := range events {
		counts[e.Key]++
		if counts[e.Subject]++; counts[e.Key] > seatsPerCourse || counts[e.Subject] > coursesPerStudent {
			t.Errorf("%s in %s exceeds a limit", e.Subject, e.Key)
		}
	}
}
