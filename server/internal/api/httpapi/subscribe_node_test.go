package httpapi_test

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server/internal/api/httpapi"
)

const (
	topicEvents = "/v1/topics/orders/events"
	eventStream = "text/event-stream"
)

// A message is one server-sent event.
type message struct{ event, id, data string }

// A feed is an open subscription.
type feed struct {
	t     *testing.T
	lines *bufio.Scanner
	close func() error
}

func openFeed(t *testing.T, client *http.Client, url string, header ...string) *feed {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Accept", eventStream)
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := client.Do(request) //nolint:bodyclose // feed.close does it.
	if err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK || response.Header.Get("Content-Type") != eventStream {
		t.Fatalf("GET %s: %d %v", url, response.StatusCode, response.Header)
	}
	f := &feed{t, bufio.NewScanner(response.Body), response.Body.Close}
	f.lines.Buffer(nil, 4<<20)
	return f
}

func (n *node) subscribe(target string, header ...string) *feed {
	n.t.Helper()
	return openFeed(n.t, n.web, "http://n1:9644"+target, header...)
}

// next returns the next message, which may be a heartbeat.
func (f *feed) next() (m message) {
	f.t.Helper()
	for f.lines.Scan() {
		switch name, value, _ := strings.Cut(f.lines.Text(), ": "); name {
		case "":
			m.data = strings.TrimSuffix(m.data, "\n")
			return m
		case "event":
			m.event = value
		case "id":
			m.id = value
		case "data":
			m.data += value + "\n"
		}
	}
	f.t.Fatalf("the subscription ended: %v", f.lines.Err())
	return m
}

// nextData skips heartbeats for up to five minutes.
func (f *feed) nextData() message {
	f.t.Helper()
	for start := time.Now(); time.Since(start) < 5*time.Minute; {
		if m := f.next(); m.data != "" {
			return m
		}
	}
	f.t.Fatal("only heartbeats")
	return message{}
}

func (f *feed) wantProblem(name string) {
	f.t.Helper()
	if m := f.nextData(); m.event != "problem" || !strings.Contains(m.data, "urn:stela:problem:"+name) || f.lines.Scan() {
		f.t.Errorf("got %+v, want the problem %s and the end", m, name)
	}
}

// names returns "key@version" for each event of a JSON array.
func names(t *testing.T, array string) (all []string) {
	t.Helper()
	var events []struct{ PartitionKey, Sequence string }
	if err := json.Unmarshal([]byte(array), &events); err != nil {
		t.Fatalf("%v: %s", err, array)
	}
	for _, e := range events {
		all = append(all, e.PartitionKey+"@"+e.Sequence)
	}
	return all
}

func (n *node) appendTyped(key, kind, data string) {
	n.t.Helper()
	e := fmt.Sprintf(`[{"specversion":"1.0","id":%q,"type":%q,"source":"/test","data":%s}]`, rand.Text(), kind, data)
	if status, _, body := n.request("POST", "/v1/topics/orders/streams/"+key, e, "Content-Type", batch); status != 201 {
		n.t.Fatalf("append: %d %s", status, body)
	}
}

func (n *node) createOrders(partitions int32) {
	n.createTopic("orders", partitions, map[string]*string{"eventstore.enable": new("true")})
}

func TestReadTopic(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(3)
		n.createTopic("plain", 1, nil)
		for _, key := range []string{"a1", "a2", "b1"} {
			n.appendTyped(key, "placed", "1")
			n.appendTyped(key, "paid", "2")
		}
		structured := []kgo.RecordHeader{{Key: "content-type", Value: []byte("application/cloudevents+json")}}
		if err := n.kafka.ProduceSync(n.t.Context(),
			&kgo.Record{Topic: "orders", Value: []byte("in no stream")},
			&kgo.Record{Topic: "orders", Key: []byte("k"), Value: []byte("bare")},
			&kgo.Record{
				Topic: "orders", Key: []byte("k"), Headers: structured,
				Value: []byte(`{"specversion":"1.0","id":"s","source":"/k","type":"paid","partitionkey":"forged"}`),
			},
		).FirstErr(); err != nil {
			n.t.Fatal(err)
		}
		get := func(target string, want int) (http.Header, string) {
			n.t.Helper()
			status, header, body := n.request("GET", target, "")
			if status != want || strings.Contains(body, "forged") {
				n.t.Fatalf("%s: %d %s", target, status, body)
			}
			httpapi.CheckResponse(n.t, "GET /v1/topics/{topic}/events", status, header, body)
			return header, body
		}
		for query, want := range map[string]string{
			"limit=3":                              "a1@0 a1@1 a2@0 a2@1 b1@0 b1@1 k@0 k@1",
			"limit=1&direction=backward&type=paid": "a1@1 a2@1 b1@1 k@1",
			"prefix=a&type=placed&type=other":      "a1@0 a2@0",
			"type=record":                          "k@0",
			"after=end":                            "",
		} {
			var got []string
			for target := topicEvents + "?" + query; target != ""; {
				header, body := get(target, 200)
				got = append(got, names(n.t, body)...)
				target, _, _ = strings.Cut(strings.TrimPrefix(header.Get("Link"), "<"), ">")
			}
			if slices.Sort(got); strings.Join(got, " ") != want {
				n.t.Errorf("%s: got %v, want %s", query, got, want)
			}
		}
		for _, query := range []string{"tag=", "tag=a,b", "query=x", "query=[]", "query={}&tag=a", "type=", "limit=0", "direction=up", "after=x", "prefix=a&prefix=b", "from=0"} {
			get(topicEvents+"?"+query, 400)
		}
		get("/v1/topics/plain/events", 409)
		get("/v1/topics/missing/events", 404)

		header, _ := get(topicEvents, 200)
		if _, err := n.admin.DeleteTopic(n.t.Context(), "orders"); err != nil {
			n.t.Fatal(err)
		}
		n.createOrders(3)
		if _, body := get(topicEvents+"?after="+header.Get("Cursor"), 400); !strings.Contains(body, "invalid-cursor") {
			n.t.Errorf("the cursor of a deleted topic: %s", body)
		}
	})
}

func TestReadConvertedTopic(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("orders", 1, nil)
		for _, key := range []string{"a", "b", "\xff", "a"} {
			if err := n.kafka.ProduceSync(n.t.Context(), &kgo.Record{Topic: "orders", Key: []byte(key)}).FirstErr(); err != nil {
				n.t.Fatal(err)
			}
		}
		if _, err := n.admin.AlterTopicConfigs(n.t.Context(), []kadm.AlterConfig{{Name: "eventstore.enable", Value: new("true")}}, "orders"); err != nil {
			n.t.Fatal(err)
		}
		n.appendTyped("a", "paid", "1")
		_, _, body := n.request("GET", topicEvents, "")
		if got := strings.Join(names(n.t, body), " "); got != "a@0 b@0 \ufffd@0 a@1 a@2" || !strings.Contains(body, `"partitionkeybase64":"/w=="`) {
			n.t.Errorf("got %s", body)
		}
	})
}

func TestSubscribeToTopic(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(3)
		n.appendTyped("a", "paid", "{\r\n \"x\":\n\n1\r}")
		f := n.subscribe(topicEvents + "?type=paid")
		first := f.nextData()
		if !slices.Equal(names(n.t, "["+first.data+"]"), []string{"a@0"}) || !strings.Contains(first.data, "{\n \"x\":\n\n1\n}") {
			n.t.Errorf("stored event: %+v", first)
		}
		for start := time.Now(); time.Since(start) < 3*time.Minute; { // longer than every timeout
			if m := f.next(); m != (message{id: first.id}) {
				n.t.Fatalf("heartbeat: %+v", m)
			}
		}
		n.appendTyped("b", "placed", "1")
		if m := f.next(); m.data != "" || m.id == first.id {
			n.t.Errorf("the heartbeat did not pass the filtered event: %+v", m)
		}
		start := time.Now()
		n.appendTyped("b", "paid", "1")
		live := f.next()
		if !slices.Equal(names(n.t, "["+live.data+"]"), []string{"b@1"}) || time.Since(start) > time.Second {
			n.t.Errorf("live event after %s of virtual time: %+v", time.Since(start), live)
		}
		f.close()

		f = n.subscribe(topicEvents+"?type=paid&after=end", "Last-Event-ID", first.id)
		defer f.close()
		if m := f.nextData(); m != live {
			n.t.Errorf("resumed with %+v, want %+v", m, live)
		}
		if _, err := n.admin.DeleteTopic(n.t.Context(), "orders"); err != nil {
			n.t.Fatal(err)
		}
		f.wantProblem("unknown-topic")
	})
}

func TestSubscribeToStream(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(1)
		const stream = "/v1/topics/orders/streams/a"
		early := n.subscribe(stream)
		for _, kind := range []string{"placed", "paid", "placed"} {
			n.appendTyped("a", kind, "1")
			n.appendTyped("other", kind, "1")
		}
		feeds := map[*feed]string{
			early:                                               "0123",
			n.subscribe(stream + "?from=2"):                     "23",
			n.subscribe(stream + "?from=end"):                   "3",
			n.subscribe(stream + "?type=paid"):                  "13",
			n.subscribe(stream+"?from=0", "Last-Event-ID", "1"): "23",
		}
		n.appendTyped("a", "paid", "1")
		for f, versions := range feeds {
			for version := range strings.SplitSeq(versions, "") {
				if m := f.nextData(); m.id != version || names(n.t, "["+m.data+"]")[0] != "@"+version {
					n.t.Errorf("want version %s of %s, got %+v", version, versions, m)
				}
			}
			f.close()
		}
		for query, want := range map[string]int{"?from=x": 400, "?prefix=a": 400, "?direction=backward": 406} {
			if status, _, body := n.request("GET", stream+query, "", "Accept", eventStream); status != want {
				n.t.Errorf("%s: %d %s", query, status, body)
			}
		}
	})
}

// A browser that reconnects repeats its URL, so only an id keeps from=end from skipping events.
func TestResumeOnAnEmptyStream(t *testing.T) {
	withNode(t, func(n *node) {
		n.createOrders(1)
		const stream = "/v1/topics/orders/streams/a?from=end"
		first := n.subscribe(stream)
		id := first.next().id
		first.close()
		if id == "" {
			n.t.Fatal("the first message has no id")
		}
		n.appendTyped("a", "placed", "1")
		second := n.subscribe(stream, "Last-Event-ID", id)
		defer second.close()
		if m := second.nextData(); m.id != "0" {
			n.t.Errorf("resumed at %+v, want version 0", m)
		}
	})
}
