package httpapi

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// TestAppendInBinaryMode appends one event in binary mode: attributes as headers, data as the body.
func TestAppendInBinaryMode(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		var got *eventstore.AppendRequest
		g.broker.append = func(_ context.Context, request *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			got = request
			return eventstore.AppendResult{}, nil
		}
		attributes := []string{"ce-specversion", "1.0", "CE-ID", "e1", "ce-type", "t", "ce-source", "/gr%C3%BC%C3%9Fe", "ce-traceparent", "00"}
		headers := func(content string) []record.Header {
			return []record.Header{
				header("ce_specversion", "1.0"), header("ce_type", "t"), header("ce_source", "/grüße"), header("ce_traceparent", "00"),
				header("content-type", content),
			}
		}
		for _, test := range []struct {
			content, body string
			value         []byte
		}{
			{"application/json", `{"total":  1.50}`, []byte(`{"total":  1.50}`)},
			{"image/png", "\x89PNG\x00\xff", []byte("\x89PNG\x00\xff")},
			{"application/json", "", nil},
		} {
			got = nil
			response := g.request("POST", streamPath, test.body, append([]string{"Content-Type", test.content}, attributes...)...)
			if response.status != 201 || got == nil {
				t.Errorf("%s: %d %s", test.content, response.status, response.body)
				continue
			}
			want := []eventstore.Event{{ID: "e1", Value: test.value, Headers: headers(test.content)}}
			if diff := cmp.Diff(want, got.Events); diff != "" {
				t.Errorf("%s: %s", test.content, diff)
			}
		}
		for name, test := range map[string][]string{
			"attribute type is missing":   {"ce-specversion", "1.0", "ce-id", "1", "ce-source", "/s"},
			"wanted 1.0":                  {"ce-specversion", "0.3", "ce-id", "1", "ce-source", "/s", "ce-type", "t"},
			"attribute id is given twice": {"ce-specversion", "1.0", "ce-id", "1", "ce-id", "2", "ce-source", "/s", "ce-type", "t"},
			"header content-type":         {"ce-specversion", "1.0", "ce-id", "1", "ce-source", "/s", "ce-type", "t", "ce-datacontenttype", "x"},
		} {
			if got := g.request("POST", streamPath, "1", append([]string{"Content-Type", contentJSON}, test...)...); got.status != 400 || !strings.Contains(got.body, name) {
				t.Errorf("%s: %d %s", name, got.status, got.body)
			}
		}
	})
}

// TestStructuredWithAttributeHeaders: events in structured mode and batches may also have the headers of
// binary mode.
func TestStructuredWithAttributeHeaders(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		var got *eventstore.AppendRequest
		g.broker.append = func(_ context.Context, request *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			got = request
			return eventstore.AppendResult{}, nil
		}
		one := `{"specversion":"1.0","id":"1","type":"t","source":"/a","data":7}`
		for content, body := range map[string]string{contentEvent: one, "Application/CloudEvents+JSON; charset=utf-8": one, contentBatch: "[" + one + "]"} {
			got = nil
			response := g.request("POST", streamPath, body, "Content-Type", content, "ce-specversion", "1.0", "ce-id", "1", "ce-type", "t", "ce-source", "/a")
			if response.status != 201 || got == nil || len(got.Events) != 1 || string(got.Events[0].Value) != "7" {
				t.Errorf("%s: %d %s, appended %+v", content, response.status, response.body, got)
			}
		}
		g.request("POST", streamPath, "1", "Content-Type", contentJSON, "ce-specversion", "1.0", "ce-id", `"a \"b\""`, "ce-type", "t", "ce-source", "/a")
		if got == nil || got.Events[0].ID != `a "b"` {
			t.Errorf("quoted attribute: %+v", got)
		}
	})
}

// TestSameIDOfTwoSources: an append may have events of two sources with the same id.
func TestSameIDOfTwoSources(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			return eventstore.AppendResult{}, nil
		}
		one := `{"specversion":"1.0","id":"1","type":"t","source":"/a"}`
		if got := g.request("POST", streamPath, "["+one+","+strings.Replace(one, "/a", "/b", 1)+"]", "Content-Type", contentBatch); got.status != 201 {
			t.Errorf("two sources: %d %s", got.status, got.body)
		}
		if got := g.request("POST", streamPath, "["+one+","+one+"]", "Content-Type", contentBatch); got.status != 400 {
			t.Errorf("one source: %d %s", got.status, got.body)
		}
	})
}

// TestReadStructured: an event that a Kafka client has produced in structured mode is read as that event.
func TestReadStructured(t *testing.T) {
	for _, test := range []struct{ kind, value, want string }{
		{
			"application/cloudevents+json; charset=utf-8",
			`{"id":"1","source":"/a","type":"t","specversion":"1.0","sequence":"9","data":{"n": 1}}`,
			`{"id":"1","source":"/a","type":"t","specversion":"1.0","data":{"n": 1},"sequence":"7","offset":"12"}`,
		},
		{
			"application/cloudevents+json", `[1]`,
			`{"specversion":"1.0","id":"t/0/12","type":"record","source":"/topics/t","time":"1970-01-01T00:00:00Z",` +
				`"sequence":"7","offset":"12","datacontenttype":"application/cloudevents+json","data":[1]}`,
		},
	} {
		got := appendEvent(nil, "t", &broker.StreamEvent{Version: 7, Offset: 12, Value: []byte(test.value), Headers: []record.Header{header("content-type", test.kind)}})
		if string(got) != test.want {
			t.Errorf("%s\nwant %s", got, test.want)
		}
	}
}

// TestReadConditions: a client that has the stream's current version gets 304.
func TestReadConditions(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		for _, test := range []struct {
			events int64
			header []string
			status int
		}{
			{8, []string{"If-None-Match", `"7"`}, 304},
			{8, []string{"If-None-Match", `W/"7"`}, 304},
			{8, []string{"If-None-Match", `"1", "7"`}, 304},
			{8, []string{"If-None-Match", `*`}, 304},
			{8, []string{"If-None-Match", `"6"`}, 200},
			{8, []string{"If-Match", `"7"`}, 200},
			{8, []string{"If-Match", `*`}, 200},
			{8, []string{"If-Match", `"6"`}, 412},
			{8, []string{"If-Match", `W/"7"`}, 412},
			{8, []string{"If-Match", `"7"`, "If-None-Match", `"7"`}, 304},
			{0, []string{"If-Match", `*`}, 404},
			{0, []string{"If-None-Match", `*`}, 404},
		} {
			g.broker.read = fakeStream(test.events, 10, 1)
			for _, method := range []string{"GET", "HEAD"} {
				got := g.request(method, streamPath, "", test.header...)
				if got.status != test.status || got.header.Get("Stream-Version") == "" || test.status == 304 && (got.body != "" || got.header.Get("Etag") != `"7`+etagSuffix) {
					t.Errorf("%s %v: %d %v %s, want %d", method, test.header, got.status, got.header, got.body, test.status)
				}
			}
		}
	})
}

// TestEveryKeyHasAPath: a path is decoded exactly once, whatever the key contains.
func TestEveryKeyHasAPath(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		var key string
		g.broker.read = func(_ context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			key = string(r.Key)
			return eventstore.Slice{}, nil
		}
		for path, want := range map[string]string{
			"a%2540b": "a%40b", "50%25": "50%", "%252525": "%2525", "a%2Fb": "a/b", "%2E%2E": "..", "..": "..", "%00%FF": "\x00\xff", "": "", "a+b": "a+b",
		} {
			key = "-"
			if got := g.exchange("GET /v1/topics/t/streams/" + path + " HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n"); key != want {
				t.Errorf("%q: key %q, want %q: %.100s", path, key, want, got)
			}
		}
	})
}
