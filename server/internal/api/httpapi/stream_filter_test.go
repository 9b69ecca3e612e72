package httpapi

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

func TestReadByType(t *testing.T) {
	types := map[int64]string{3: "a", 4: "b", 5: "a", 24_000: "a"}
	withServer(t, Config{}, func(g *testServer) {
		g.broker.read = func(ctx context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			slice, err := fakeStream(25_000, 100, 1)(ctx, r)
			for i := range slice.Events {
				if name, ok := types[slice.Events[i].Version]; ok {
					slice.Events[i].Headers = []record.Header{{Key: []byte("ce_type"), Value: []byte(name)}}
				}
			}
			return slice, err
		}
		for _, test := range []struct {
			query string
			want  []int64
			pages int
		}{
			{"type=a", []int64{3, 5, 24_000}, 3},
			{"type=a&type=b&limit=2&from=4", []int64{4, 5}, 1},
			{"type=a&direction=backward&limit=2", []int64{24_000, 5}, 3},
			{"type=c&from=20000", nil, 1},
		} {
			var all []int64
			pages := 0
			for target, more := streamPath+"?"+test.query, true; more; pages++ {
				got := g.request("GET", target, "")
				all = append(all, versions(t, got.body)...)
				target, more = strings.CutSuffix(strings.TrimPrefix(got.header.Get("Link"), "<"), `>; rel="next"`)
			}
			if !slices.Equal(all, test.want) || pages != test.pages {
				t.Errorf("%s: %v in %d pages", test.query, all, pages)
			}
		}
		if got := g.request("GET", streamPath+"?type=", ""); got.status != 400 {
			t.Errorf("empty type: %d %s", got.status, got.body)
		}
	})
}
