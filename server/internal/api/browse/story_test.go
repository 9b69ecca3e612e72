package browse_test

import (
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
)

func TestStoryDoesNotFollowTheSharedIDOfABackfill(t *testing.T) {
	for _, c := range []struct {
		id, correlation string
		want            int
	}{
		{"ann", "backfill:renewals", 1},
		{"ann", "order-17", 3},
		{"backfill:renewals", "backfill:renewals", 3},
	} {
		for _, isLive := range []bool{false, true} {
			topic := newFakeTopic(1)
			story := browse.Story{
				ID: c.id, Topics: []browse.StoryTopic{{Name: "bills", ID: "1", Partitions: 1}},
				Open: func(string) (browse.Topic, error) { return topic, nil },
			}
			limits := browse.Limits{Records: 100, Bytes: 1 << 20, ScanBytes: 1 << 20, Deadline: time.Now().Add(time.Hour)}
			empty, err := story.Follow(t.Context(), browse.StoryPosition{}, limits, true)
			if err != nil {
				t.Fatal(err)
			}
			for i, key := range []string{"ann", "bea", "cy"} {
				topic.add(0, int64(i), nil)
				e := &topic.partitions[0][i]
				e.Key, e.Headers = []byte(key), []record.Header{{Key: []byte("ce_correlationid"), Value: []byte(c.correlation)}}
			}
			page, err := story.Read(t.Context(), browse.StoryPosition{}, limits)
			if isLive {
				page, err = story.Follow(t.Context(), empty.Next, limits, true)
			}
			if err != nil || len(page.Records) != c.want || page.Next.Partial {
				t.Errorf("%+v, live: %t: got %d records, partial: %t, error: %v", c, isLive, len(page.Records), page.Next.Partial, err)
			}
		}
	}
}
