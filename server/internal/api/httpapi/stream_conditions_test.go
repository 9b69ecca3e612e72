package httpapi_test

import (
	"fmt"
	"strings"
	"testing"
)

// appendEvents appends events with the ids from to to-1, and returns the status and the entity tag.
func (n *node) appendEvents(target string, from, to int, header ...string) (int, string) {
	var events []string
	for i := from; i < to; i++ {
		events = append(events, event(fmt.Sprint(i), "1"))
	}
	status, got, _ := n.request("POST", target, "["+strings.Join(events, ",")+"]", append(header, "Content-Type", batch)...)
	return status, got.Get("ETag")
}

func TestEntityTagOfARecreatedTopic(t *testing.T) {
	withNode(t, func(n *node) {
		const stream = "/v1/topics/t/streams/k"
		eventStore := map[string]*string{"eventstore.enable": new("true")}
		n.createTopic("t", 1, eventStore)
		_, old := n.appendEvents(stream, 0, 1)
		if _, err := n.admin.DeleteTopic(n.t.Context(), "t"); err != nil {
			n.t.Fatal(err)
		}
		n.createTopic("t", 1, eventStore)
		_, current := n.appendEvents(stream, 0, 1)
		for _, test := range []struct {
			method, name, tags string
			want               int
		}{
			{"GET", "If-None-Match", old, 200},
			{"GET", "If-None-Match", old + ", W/" + current, 304},
			{"GET", "If-Match", old, 412},
			{"POST", "If-Match", old, 412},
			{"POST", "If-Match", old + "," + current, 201},
		} {
			status, _, body := n.request(test.method, stream, "["+event("new", "1")+"]", test.name, test.tags, "Content-Type", batch)
			if status != test.want {
				n.t.Errorf("%+v: %d %s", test, status, body)
			}
		}
	})
}

// Each case runs with an empty batch, with an event, and with that event again.
func TestAppendWithListsOfTags(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("t", 1, map[string]*string{"eventstore.enable": new("true")})
		for i, test := range []struct {
			events int
			header []string
			met    bool
		}{
			{4, []string{"If-Match", `"3"`}, true},
			{4, []string{"If-Match", `"9", "3",, "a,b", "1"`}, true},
			{4, []string{"If-Match", `"2", "4"`}, false},
			{4, []string{"If-Match", `W/"3"`}, false},
			{4, []string{"If-Match", `"03", "abc", "-1", ""`}, false},
			{0, []string{"If-Match", `"-1", "0"`}, false},
			{4, []string{"If-None-Match", `"1", "2"`}, true},
			{4, []string{"If-None-Match", `"abc"`}, true},
			{4, []string{"If-None-Match", `"9"`}, true},
			{0, []string{"If-None-Match", `"9"`}, true},
			{4, []string{"If-None-Match", `"1", W/"3"`}, false},
			{4, []string{"If-Match", `"2", "3"`, "If-None-Match", `"2"`}, true},
			{4, []string{"If-Match", `"2", "3"`, "If-None-Match", `"3"`}, false},
			{4, []string{"If-Match", "*", "If-None-Match", `"2"`}, true},
			{0, []string{"If-Match", "*", "If-None-Match", `"2"`}, false},
			{0, []string{"If-Match", "*", "If-None-Match", "*"}, false},
		} {
			stream := fmt.Sprint("/v1/topics/t/streams/", i)
			n.appendEvents(stream, 0, test.events)
			var got [3]int
			for attempt := range got {
				got[attempt], _ = n.appendEvents(stream, 100, 100+min(attempt, 1), test.header...)
			}
			want := [3]int{412, 412, 412}
			if test.met {
				want = [3]int{200, 201, 200}
			}
			if got != want {
				n.t.Errorf("%+v: %v, want %v", test, got, want)
			}
		}
	})
}

func TestLinkWheneverEventsRemain(t *testing.T) {
	withNode(t, func(n *node) {
		const stream = "/v1/topics/t/streams/k"
		n.createTopic("t", 1, map[string]*string{"eventstore.enable": new("true")})
		n.appendEvents(stream, 0, 150)
		for query, want := range map[string]string{
			"":                            "<" + stream + "?from=100&limit=100>; rel=next",
			"?direction=backward":         "<" + stream + "?direction=backward&from=49&limit=100>; rel=next",
			"?from=50":                    "",
			"?from=end":                   "",
			"?until=1990-01-01T00:00:00Z": "",
		} {
			if status, header, _ := n.request("GET", stream+query, ""); status != 200 || header.Get("Link") != want {
				n.t.Errorf("%s: %d with link %q, want %q", query, status, header.Get("Link"), want)
			}
		}
	})
}
