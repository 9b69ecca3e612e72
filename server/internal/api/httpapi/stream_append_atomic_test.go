package httpapi_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server/internal/api/httpapi"
)

func tagged(id, stream, kind, list string) string {
	return fmt.Sprintf(`{"specversion":"1.0","id":%q,"partitionkey":%q,"type":%q,"source":"/test","tags":%q}`, id, stream, kind, list)
}

func (n *node) createTagged() {
	n.createTopic("orders", -1, map[string]*string{"eventstore.tags": new("true")})
}

// expect sends a request to the topic orders, and checks the response against the specification, a
// status and a part of its body.
func (n *node) expect(status int, part, method, target, body string, header ...string) (http.Header, string) {
	n.t.Helper()
	got, headers, text := n.request(method, "/v1/topics/orders/"+target, body, append([]string{"Content-Type", "application/json"}, header...)...)
	if got != status || !strings.Contains(text, part) {
		n.t.Errorf("%s %s %.300s: got %d %s, want %d with %s", method, target, body, got, text, status, part)
	}
	path, _, _ := strings.Cut(target, "?")
	if segments := strings.Split(path, "/"); len(segments) > 1 {
		segments[1] = "{stream}"
		path = strings.Join(segments, "/")
	}
	httpapi.CheckResponse(n.t, method+" /v1/topics/{topic}/"+path, got, headers, text)
	return headers, text
}

// appendAtomic sends events with further members of the body.
func (n *node) appendAtomic(status int, part, members string, events ...string) {
	n.t.Helper()
	n.expect(status, part, "POST", "append", `{"events":[`+strings.Join(events, ",")+`],`+cmp.Or(members, `"expected":null`)+`}`)
}

func failIf(items string, after any) string {
	return fmt.Sprintf(`"condition":{"failIfEventsMatch":{"items":[%s]},"after":%v}`, items, after)
}

// wantEvents follows the links of a topic read, and compares the events as "key@version".
func (n *node) wantEvents(query, want string) {
	n.t.Helper()
	var got []string
	for more := true; more; {
		header, body := n.expect(200, "", "GET", "events?"+query, "")
		got = append(got, names(n.t, body)...)
		_, query, more = strings.Cut(strings.TrimSuffix(header.Get("Link"), `>; rel="next"`), "?")
	}
	if strings.Join(got, " ") != want {
		n.t.Errorf("got %v, want %s", got, want)
	}
}

func TestAtomicAppend(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(1)
		transfer := []string{tagged("1", "a", "t", ""), tagged("2", "b", "t", ""), tagged("3", "a", "t", "")}
		n.appendAtomic(409, `"stream":"b","expected":"0","actual":-1`, `"expected":{"a":"none","b":0}`, transfer...)
		n.appendAtomic(409, `"stream":"rates"`, `"expected":{"rates":"exists"}`, transfer...)
		n.wantEvents("", "")

		const expected, result = `"expected":{"rates":"none","a":"none"}`, `"versions":{"a":1,"b":0}`
		n.appendAtomic(201, result, expected, transfer...)
		n.appendTyped("rates", "t", `"unseen"`)
		n.appendAtomic(409, `"data":"unseen"`, `"expected":{"rates":"none"}`, tagged("4", "a", "t", ""))
		n.appendAtomic(409, `"stream":"b"`, "", tagged("4", "a", "t", ""), transfer[1])
		n.wantEvents("", "a@0 b@0 a@1 rates@0")

		// One stream with an expected version is enough to recognize a retry, however old.
		for range 100 {
			n.appendTyped("b", "t", "0")
		}
		n.appendAtomic(200, result, expected, transfer...)
		n.appendAtomic(200, `"firstOffset":0,"position":3`, expected, transfer...)
		n.appendAtomic(409, "tags-not-indexed", failIf("", 0), transfer...)
	})
}

func TestAppendCondition(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTagged()
		const course = `{"types":["defined","joined"],"tags":["c:1"]}`
		defined, noted := tagged("1", "a", "defined", "c:1"), tagged("3", "a", "noted", "c:1")
		n.appendAtomic(201, `"position":1`, failIf(course, 0), defined)
		n.appendAtomic(409, `"position":1`, failIf(course, "null"), tagged("2", "b", "defined", "c:1"))
		n.appendAtomic(201, `"position":2`, failIf(course, 1), noted)
		n.appendAtomic(201, `"position":3`, failIf(course, 1), tagged("4", "b", "joined", " s:1 , c:1"))
		n.appendAtomic(409, `"position":3`, failIf(`{"tags":["x"]},{"tags":["s:1","c:1"]}`, 1), tagged("5", "b", "t", ""))
		n.appendAtomic(409, "condition-failed", failIf("", 2), tagged("5", "b", "t", ""))
		n.appendAtomic(400, "ends at 3", failIf(course, 4), tagged("5", "b", "t", ""))

		for range 100 {
			n.appendTyped("a", "t", "0")
		}
		n.appendAtomic(200, `"versions":{"a":0}`, failIf(course, 0), defined)
		n.appendAtomic(200, `"versions":{"a":1}`, failIf(course, 1), noted)

		header, _ := n.expect(200, "", "GET", "events?tag=c:1", "")
		if got := header.Get("Position"); got != "103" {
			n.t.Errorf("position %s", got)
		}
		after := strconv.Quote(header.Get("Cursor"))
		n.appendAtomic(201, "", failIf("", after), tagged("5", "b", "t", ""))
		if _, err := n.admin.DeleteTopic(n.t.Context(), "orders"); err != nil {
			n.t.Error(err)
		}
		n.createTagged()
		n.appendAtomic(400, "invalid-cursor", failIf("", after), defined)
		n.appendAtomic(201, "", failIf(course, 0), defined)
	})
}

// A query has the same result with and without the index, also for the records of Kafka producers.
func TestReadByTags(t *testing.T) {
	for _, config := range []string{"eventstore.tags", "eventstore.enable"} {
		withNode(t, func(n *node) {
			n.createTopic("orders", 1, map[string]*string{config: new("true")})
			n.appendAtomic(201, "", "", tagged("1", "a", "x", "red"), tagged("2", "a", "y", "red,big"))
			var records []*kgo.Record
			add := func(key []byte, header, text, value string) {
				records = append(records, &kgo.Record{Topic: "orders", Key: key, Value: []byte(value), Headers: []kgo.RecordHeader{{Key: header, Value: []byte(text)}}})
			}
			for range 40 {
				add([]byte("filler"), "ce_type", "red", "")
			}
			add(nil, "ce_tags", "red", "")
			add([]byte("b"), "ce_tags", "red,red", "")
			add([]byte("c"), "content-type", "application/cloudevents+json", `{"id":"3","type":"y","tags":["big"]}`)
			if err := n.kafka.ProduceSync(n.t.Context(), records...).FirstErr(); err != nil {
				n.t.Error(err)
			}
			for _, limit := range []string{"limit=1&", ""} {
				n.wantEvents(limit+"tag=red", "a@0 a@1 b@0")
				n.wantEvents(limit+"tag=red&direction=backward", "b@0 a@1 a@0")
				n.wantEvents(limit+"tag=red&tag=big", "a@1")
				n.wantEvents(limit+"tag=red&type=record&type=x", "a@0 b@0")
				n.wantEvents(limit+"tag=big&prefix=c", "c@0")
				n.wantEvents(limit+"query="+url.QueryEscape(`{"items":[{"types":["x"]},{"tags":["big"]}]}`), "a@0 a@1 c@0")
			}
			f := n.subscribe(topicEvents + "?tag=new")
			defer f.close()
			n.appendAtomic(201, "", "", tagged("4", "d", "x", "old"), tagged("5", "d", "x", "new"))
			if m := f.nextData(); !strings.Contains(m.data, `"id":"5"`) {
				n.t.Errorf("the subscriber got %s", m.data)
			}
		})
	}
}

func TestInvalidAtomicAppends(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTagged()
		good := tagged("1", "a", "t", "")
		for _, test := range [][2]string{
			{`"conditions":{}`, "may have only events"},
			{`"condition":{}`, "needs the member failIfEventsMatch"},
			{`"expected":{"a":1},"expected":{}`, "twice"},
			{`"expected":{"a":1,"a":"any"}`, "twice"},
			{`"expected":{"a":null}`, "wanted any"},
			{`"expected":[]`, "json object"},
			{failIf(`{"tag":["a"]}`, 0), "only types, tags"},
			{failIf(`{"tags":"a"}`, 0), "json array"},
			{failIf(`{"tags":["a,b"]}`, 0), "separately"},
			{failIf(strings.Repeat("{},", 100_000)+"{}", 0), "more than 64 items"},
			{failIf("", -1), "position or the cursor"},
			{failIf("", `"end"`), "position or the cursor"},
		} {
			n.appendAtomic(400, test[1], test[0], good)
		}
		n.appendAtomic(400, "0 events", "")
		n.appendAtomic(400, "event 1: attribute partitionkey", "", good, event("2", "0"))
		n.appendAtomic(422, "more than 16 tags", "", good, tagged("2", "b", "t", strings.Repeat("x,", 17)))
		n.appendAtomic(422, "limit 255", "", good, tagged("2", "b", "t", strings.Repeat("x", 256)))
		n.expect(400, "names no stream", "POST", "append", `{"events":[`+good+`]}`, "Expected-Version", "3")
		n.wantEvents("", "")
	})
}

func TestTagsNeedANewTopicWithOnePartition(t *testing.T) {
	withNode(t, func(n *node) {
		if _, err := n.admin.CreateTopic(n.t.Context(), 2, -1, map[string]*string{"eventstore.tags": new("true")}, "orders"); err == nil {
			n.t.Error("created a topic with tags and two partitions")
		}
		n.createOrders(2)
		n.appendAtomic(409, "has 2 partitions", "", tagged("1", "a", "t", ""))
		altered, err := n.admin.AlterTopicConfigs(n.t.Context(), []kadm.AlterConfig{{Name: "eventstore.tags", Value: new("true")}}, "orders")
		if err != nil || !strings.Contains(altered[0].ErrMessage, "fixed when a topic is created") {
			n.t.Errorf("alter: %v, %+v", err, altered)
		}
	})
}
