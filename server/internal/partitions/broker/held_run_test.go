package broker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
)

func TestScatteredEventsShareTheReadOfTheirRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const events, streams = 400, 20
		h := newMixedHistory(t, 1)
		h.cluster.create("tagged", 1, "eventstore.enable", "true", "eventstore.tags", "true")
		for i := range events {
			key := fmt.Append(nil, "s", i%streams)
			h.mustProduce(h.partition("tagged", 0), testBatch{key: key, values: []string{"v"}, headers: []record.Header{{Key: []byte("ce_type"), Value: key}}})
			h.mustProduce(h.partition("clicks", 0), testBatch{values: []string{strings.Repeat("c", 4<<10)}})
		}
		time.Sleep(time.Minute)
		if h.CompactionStats().GatheredRuns == 0 {
			t.Fatal("nothing was gathered")
		}
		size := len(h.fetchAll(h.partitionsOf("tagged")))
		h.restart()
		h.cluster.leader("tagged", 0)

		topic, err := h.AppliedTopic("tagged")
		if err != nil {
			t.Fatal(err)
		}
		filter := func(e *subscription.Event) bool { return string(e.Key) == "s7" }
		stream, err := subscription.NewStreamReader(topic, []byte("s7"), 0, filter)
		if err != nil {
			t.Fatal(err)
		}
		query := func(cursor string) *subscription.TopicReader {
			r, err := subscription.NewTopicReader(topic, cursor, filter)
			if err != nil {
				t.Fatal(err)
			}
			r.UseIndex(tags.Query{Items: []tags.Item{{Types: []string{"s7"}}}})
			return r
		}
		for name, read := range map[string]func(context.Context, subscription.Limits) (subscription.Page, error){
			"a stream": stream.Read, "a query": query("").Read, "a backward query": query(subscription.AtEnd).ReadBackward,
		} {
			var page subscription.Page
			_, copied := h.disk.measure(func() { page, err = read(t.Context(), subscription.Limits{Events: events, Bytes: 1 << 20}) })
			if err != nil || len(page.Events) != events/streams || copied == 0 || copied > size*5/4 {
				t.Errorf("%s: %d events took %d bytes of a topic with %d: %v", name, len(page.Events), copied, size, err)
			}
		}
	})
}
