package httpapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stela-db/stela/server/internal/api/httpapi"
)

func TestListStreams(t *testing.T) {
	withNode(t, func(n *node) {
		t := n.t
		eventStore := map[string]*string{"eventstore.enable": new("true")}
		n.createTopic("orders", 3, eventStore)
		n.createTopic("other", 1, eventStore)
		n.createTopic("plain", 1, nil)
		const path = "/v1/topics/orders/streams"
		get := func(target string, want int, contains string) (link, body string) {
			t.Helper()
			status, header, body := n.request("GET", target, "")
			if status != want || !strings.Contains(body, contains) {
				t.Fatalf("%s: %d %s, want %d %s", target, status, body, want, contains)
			}
			httpapi.CheckResponse(t, "GET /v1/topics/{topic}/streams", status, header, body)
			link, _, _ = strings.Cut(strings.TrimPrefix(header.Get("Link"), "<"), `>; rel="next"`)
			return link, body
		}
		get(path, 200, `{"streams":[]}`)
		for i, key := range []string{"a%26b", "a%26b", "a%26", "a%26%22", "a%26cd", "a", "%FF"} {
			if status, _, body := n.request("POST", path+"/"+key, "["+event(fmt.Sprint(i), "1")+"]", "Content-Type", batch); status != 201 {
				t.Fatalf("%d %s", status, body)
			}
		}
		get(path+"?prefix=&after=", 200, `{"key":"a","version":0}`)
		get(path+"?prefix=%FF", 200, `"keyBase64":"/w==","version":0}]}`)

		got, pages, cursor := map[string]int64{}, 0, ""
		for target := path + "?limit=2&prefix=a%26"; target != ""; pages++ {
			var page struct {
				Next    string
				Streams []struct {
					Key     string
					Version int64
				}
			}
			var body string
			target, body = get(target, 200, "")
			if err := json.Unmarshal([]byte(body), &page); err != nil || (page.Next == "") != (target == "") {
				t.Fatalf("%s with link %q: %v", body, target, err)
			}
			for _, stream := range page.Streams {
				got[stream.Key] = stream.Version
			}
			cursor = max(cursor, page.Next)
		}
		if want := map[string]int64{"a&b": 1, "a&": 0, `a&"`: 0, "a&cd": 0}; !maps.Equal(got, want) || pages != 2 {
			t.Errorf("%v in %d pages", got, pages)
		}

		get(path+"?limit=0", 400, "1 to 10000")
		get(path+"?from=1", 400, "prefix, after, limit")
		get(path+"?prefix="+strings.Repeat("x", 4097), 400, "limit 4096")
		get(path+"?after=order-1", 400, "invalid-cursor")
		get("/v1/topics/other/streams?after="+cursor, 400, "invalid-cursor")
		get("/v1/topics/plain/streams", 409, "not-event-store")
		get("/v1/topics/none/streams", 404, "unknown-topic")
		if _, err := n.admin.DeleteTopic(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
		n.createTopic("orders", 3, eventStore)
		get(path+"?after="+cursor, 400, "invalid-cursor")
		get(path, 200, `{"streams":[]}`)
		if _, _, metrics := n.request("GET", "/metrics", ""); !strings.Contains(metrics, `"stream_list"`) {
			t.Error("the route has no metrics")
		}
	})
}
