package eventstore

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// addStreams appends one to three events to each key, and returns the streams' versions.
func addStreams(t *testing.T, s *Store, keys ...string) map[string]int64 {
	t.Helper()
	versions := map[string]int64{}
	for i, key := range keys {
		result, err := s.Append(t.Context(), &AppendRequest{Topic: "events", Key: []byte(key), Expected: streams.ExpectAny, Events: make([]Event, 1+i%3)})
		if err != nil {
			t.Fatal(err)
		}
		versions[key] = result.LastVersion
	}
	return versions
}

// listAll follows the pages of a request, and returns the streams' versions and the number of pages.
func listAll(t *testing.T, s *Store, request ListRequest) (versions map[string]int64, pages int) {
	t.Helper()
	versions = map[string]int64{}
	for ; pages == 0 || request.After != nil; pages++ {
		page, err := s.List(t.Context(), &request)
		if err != nil {
			t.Fatal(err)
		}
		for _, stream := range page.Streams {
			if _, repeated := versions[stream.Key]; repeated {
				t.Fatalf("%q is listed twice", stream.Key)
			}
			versions[stream.Key] = stream.Version
		}
		request.After = page.Next
	}
	return versions, pages
}

func TestListInPages(t *testing.T) {
	onEachNode(t, func(t *testing.T, _ *fakeCluster, s *Store) {
		keys := []string{"\x00", "\xff", "b", "a"}
		for i := range 1196 {
			keys = append(keys, fmt.Sprint("a", i))
		}
		all := addStreams(t, s, keys...)
		for _, test := range []struct {
			prefix       string
			limit, pages int
		}{{"", 1, 1200}, {"", 100, 12}, {"", 1199, 2}, {"", MaxListStreams, 1}, {"a11", 10, 11}, {"c", 10, 1}} {
			want := maps.Clone(all)
			maps.DeleteFunc(want, func(key string, _ int64) bool { return !strings.HasPrefix(key, test.prefix) })
			got, pages := listAll(t, s, ListRequest{Topic: "events", Prefix: test.prefix, Limit: test.limit})
			if !maps.Equal(got, want) || pages != test.pages {
				t.Errorf("%+v: %d of %d streams in %d pages", test, len(got), len(want), pages)
			}
		}
	})
}

func TestListBoundsTheBytesOfAPage(t *testing.T) {
	onEachNode(t, func(t *testing.T, _ *fakeCluster, s *Store) {
		var keys []string
		for i := range maxListBytes/streams.MaxKeyBytes + 1 {
			keys = append(keys, fmt.Sprintf("%0*d", streams.MaxKeyBytes, i))
		}
		want := addStreams(t, s, keys...)
		if got, pages := listAll(t, s, ListRequest{Topic: "events", Limit: 1000}); !maps.Equal(got, want) || pages != 2 {
			t.Errorf("%d of %d streams in %d pages", len(got), len(want), pages)
		}
	})
}

func TestListErrors(t *testing.T) {
	onEachNode(t, func(t *testing.T, c *fakeCluster, s *Store) {
		c.partitions[1].failure = apierr.ErrStorage
		for request, want := range map[ListRequest]error{
			{Topic: "events"}:           apierr.ErrInvalidRequest,
			{Topic: "none", Limit: 1}:   apierr.ErrUnknownTopicOrPartition,
			{Topic: "plain", Limit: 1}:  apierr.ErrNotEventStore,
			{Topic: "events", Limit: 1}: apierr.ErrStorage,
			{Topic: "events", Limit: 1, After: &ListPosition{Topic: record.TopicID{1}}}: ErrOtherTopic,
		} {
			if _, err := s.List(t.Context(), &request); !errors.Is(err, want) {
				t.Errorf("%+v: %v, want %v", request, err, want)
			}
		}
	})
}
