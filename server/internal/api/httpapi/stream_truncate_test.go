package httpapi_test

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestTruncate(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(1)
		n.expect(404, "no-stream", "DELETE", "streams/a?before=end", "")
		for range 3 {
			n.appendTyped("a", "t", "0")
		}
		live := n.subscribe("/v1/topics/orders/streams/a?from=3")
		defer live.close()
		for _, query := range []string{"", "before=-1", "before=4", "before=1&erase=maybe", "before=0&erase=true"} {
			n.expect(400, "", "DELETE", "streams/a?"+query, "")
		}
		n.expect(409, `"actual":2`, "DELETE", "streams/a?before=2", "", "Expected-Version", "1")
		for _, before := range []string{"2", "2", "1"} {
			n.expect(200, `{"start":2,"version":3}`, "DELETE", "streams/a?before="+before, "", "Expected-Version", "2")
		}
		if m := live.nextData(); !strings.Contains(m.data, "stela.stream.truncated") || !strings.Contains(m.data, `"before":2`) {
			n.t.Errorf("the subscriber got %s", m.data)
		}
		for query, want := range map[string]string{"": "@2 @3", "from=2": "@2 @3", "direction=backward": "@3 @2", "from=end": ""} {
			header, body := n.expect(200, "", "GET", "streams/a?"+query, "")
			if got := strings.Join(names(n.t, body), " "); got != want || header.Get("Stream-Start") != "2" {
				n.t.Errorf("%s: got %s with %v, want %s", query, got, header, want)
			}
		}
		n.expect(410, `"start":2`, "GET", "streams/a?from=1", "")
		n.expect(410, `"start":2`, "GET", "streams/a?from=1&direction=backward", "")
		n.expect(409, `"actual":3,"events":[]`, "POST", "streams/a", "["+event("x", "0")+"]", "Expected-Version", "none")
		late := n.subscribe("/v1/topics/orders/streams/a")
		defer late.close()
		if m := late.nextData(); m.id != "2" {
			n.t.Errorf("a new subscriber starts at %s", m.id)
		}
		n.expect(200, `{"start":4,"version":4}`, "DELETE", "streams/a?before=end", "")
		n.wantEvents("", "a@0 a@1 a@2 a@3 a@4")
	})
}

// An erased event loses its data, and still counts for conditions and retries.
func TestErase(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTagged()
		unique := failIf(`{"tags":["x"]}`, 0)
		e := strings.Replace(tagged("1", "a", "t", "x"), "{", `{"subject":"secret","data":"secret",`, 1)
		n.appendAtomic(201, "", unique, e)
		n.expect(404, "no-erasure", "GET", "streams/a/erasure", "")
		header, _ := n.expect(202, `"start":1`, "DELETE", "streams/a?before=end&erase=true", "")
		status := strings.TrimPrefix(header.Get("Location"), "/v1/topics/orders/")
		n.expect(200, `"state":"pending","before":1,"pendingNodes":[1]`, "GET", status, "")
		time.Sleep(time.Minute)
		n.expect(200, `{"state":"done","before":1}`, "GET", status, "")
		n.appendAtomic(200, `"position":1`, unique, e)
		n.appendAtomic(409, "condition-failed", unique, tagged("2", "b", "t", "x"))
		if _, body := n.expect(200, `"erased":"true"`, "GET", "events?tag=x", ""); strings.Contains(body, "secret") {
			n.t.Error(body)
		}
	})
}

func TestReplayHasTruncatedEventsButNoErasedOnes(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(3)
		for _, data := range []string{"erased", "hidden", "visible"} {
			n.appendTyped("a", "t", `"data-`+data+`"`)
		}
		n.expect(202, "", "DELETE", "streams/a?before=1&erase=true", "")
		n.expect(200, "", "DELETE", "streams/a?before=2", "")
		for query, want := range map[string]string{
			"stream=0:a": "data-hidden data-visible", "stream=0:b&stream=2:a&current=true": "data-visible", "stream=9:a": "", "": "",
		} {
			_, body := n.expect(200, "", "GET", "replay?"+query, "")
			if got := strings.Join(regexp.MustCompile(`data-[a-z]+`).FindAllString(body, -1), " "); got != want {
				n.t.Errorf("%s: got %q, want %q", query, got, want)
			}
		}
		for _, query := range []string{"stream=a", "stream=-1:a", "current=maybe", "from=0", strings.Repeat("stream=0:a&", 257)} {
			n.expect(400, "", "GET", "replay?"+query, "")
		}
	})
}
