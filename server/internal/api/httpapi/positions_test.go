package httpapi_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

func TestReadFromPosition(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTagged()
		n.appendAtomic(201, `"position":3`, "", tagged("1", "a", "t", ""), tagged("2", "a", "t", ""), tagged("3", "a", "t", ""))
		n.wantEvents("after=0&limit=1", "a@0 a@1 a@2")
		n.wantEvents("after=2", "a@2")
		n.wantEvents("after=3", "")
		n.wantEvents("after=2&direction=backward&limit=1", "a@1 a@0")
		n.expect(400, "beyond the topic's end", "GET", "events?after=4", "")
		if got := n.subscribe("/v1/topics/orders/events?after=2").nextData(); !strings.Contains(got.data, `"id":"3"`) {
			t.Errorf("a subscription began with %+v", got)
		}
	})
}

func TestConditionAfterBackwardRead(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTagged()
		n.appendAtomic(201, "", "", tagged("1", "a", "t", ""), tagged("2", "a", "t", ""))
		for _, name := range []string{"Position", "Cursor"} {
			for pages := 1; pages <= 2; pages++ {
				cursor, condition, id := "end", "", name+strconv.Itoa(pages)
				for range pages {
					header, _ := n.expect(200, "", "GET", "events?direction=backward&limit=1&after="+cursor, "")
					cursor, condition = header.Get("Cursor"), failIf("", strconv.Quote(header.Get(name)))
				}
				n.appendAtomic(201, "", condition, tagged(id, "a", "t", ""))
				n.appendAtomic(409, "condition-failed", condition, tagged("late", "a", "t", ""))
				// A later page does not cover the event that was appended during the read.
				header, _ := n.expect(200, "", "GET", "events?direction=backward&after="+cursor, "")
				n.appendAtomic(409, "condition-failed", failIf("", strconv.Quote(header.Get(name))), tagged("late", "a", "t", ""))
			}
		}
	})
}

func TestCursorsOfManyPartitions(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(1000)
		for i := range 3 {
			n.appendTyped("a", "t", strconv.Itoa(i))
		}
		for _, route := range []string{"events", "records"} {
			header, _ := n.expect(200, "", "GET", route+"?limit=1", "")
			if size := len(fmt.Sprint(header)); size > 1000 {
				t.Errorf("the headers of %s have %d bytes", route, size)
			}
			n.expect(200, "", "GET", route+"?after="+header.Get("Cursor"), "")
		}
		n.wantEvents("limit=1", "a@0 a@1 a@2")
		n.expect(400, "only a topic with one partition", "GET", "events?after=1", "")
	})
}

func TestLinksBehindProxy(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(1)
		for i, key := range []string{"a%2Fb", "a%2Fb", "c"} {
			n.appendTyped(key, "t", strconv.Itoa(i))
		}
		for _, test := range []struct{ header, sent, want string }{
			{"/stela", "/stela", "/stela"},
			{"/stela/", "", "/stela"},
			{"/v1", "", "/v1"},
			{`//other.example\>`, "", "/other.example%5C%3E"},
		} {
			for _, route := range []string{"events", "records", "streams", "streams/a%2Fb"} {
				path := "/v1/topics/orders/" + route
				_, header, _ := n.request("GET", test.sent+path+"?limit=1", "", "X-Forwarded-Prefix", test.header)
				if link := header.Get("Link"); !strings.HasPrefix(link, "<"+test.want+path+"?") {
					t.Errorf("%+v: %s links to %q", test, route, link)
				}
			}
		}
	})
}
