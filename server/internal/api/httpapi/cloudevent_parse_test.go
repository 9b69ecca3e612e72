package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// eventWith returns a valid event in which the given members are added or replaced.
func eventWith(members string) string {
	for name, value := range map[string]string{"specversion": "1.0", "id": "1", "type": "t", "source": "/s", "time": "2026-01-01T00:00:00Z"} {
		if !strings.Contains(members, `"`+name+`":`) {
			members += `,"` + name + `":"` + value + `"`
		}
	}
	return "{" + strings.TrimPrefix(members, ",") + "}"
}

// checkRead checks that the record is read as eventWith(members), plus the server's attributes.
func checkRead(t *testing.T, value []byte, headers []record.Header, members string) {
	t.Helper()
	var got, want map[string]any
	read := appendEvent(nil, "t", &broker.StreamEvent{Version: 7, Offset: 9, Timestamp: 1000, Value: value, Headers: headers})
	if err := json.Unmarshal(read, &got); err != nil {
		t.Fatalf("%s: %v", read, err)
	}
	if err := json.Unmarshal([]byte(eventWith(members)), &want); err != nil {
		t.Fatal(err)
	}
	want["sequence"], want["offset"] = "7", "9"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s: %s", members, diff)
	}
	if _, err := parseEvents(read, true); err != nil {
		t.Errorf("%s cannot be copied: %v", read, err)
	}
}

func TestEventsComeBackAsSent(t *testing.T) {
	for _, members := range []string{
		``,
		`"datacontenttype":"text/plain","data":"hello"`,
		`"datacontenttype":"text/plain","data":""`,
		`"datacontenttype":"text/plain","data_base64":"aGk="`,
		`"datacontenttype":"application/xml","data":"<a>\n</a>"`,
		`"datacontenttype":"application/json","data_base64":"MTIz"`,
		`"datacontenttype":"application/json","data":null`,
		`"datacontenttype":"text/json","data":{"a":1}`,
		`"datacontenttype":"text/json","data":"a"`,
		`"datacontenttype":"application/cloudevents+json","id":"1","data":{"id":"inner"}`,
		`"data_base64":"MTIz"`,
		`"n":-2147483648,"b":false,"s":"5","empty":""`,
		`"subject":"\ud83d\ude00 \ufffd \\ud800"`,
		`"source":"urn:uuid:6e8bc430","dataschema":"https://example.com/s#a"`,
		`"time":"2020-01-01t10:00:00z"`,
		`"time":"2016-12-31T15:59:60.5-08:00"`,
	} {
		events, err := parseEvents([]byte(eventWith(members)), true)
		if err != nil {
			t.Errorf("%s: %v", members, err)
			continue
		}
		checkRead(t, events[0].Value, append(events[0].Headers, header("ce_id", events[0].ID)), members)
	}
}

// Programs send these although CloudEvents has no such types, and its SDKs could not read them back.
func TestNumbersThatCloudEventsLacksBecomeStrings(t *testing.T) {
	for sent, read := range map[string]string{
		`"x":1.5,"n":7`:                   `"x":"1.5","n":7`,
		`"x":9223372036854775807`:         `"x":"9223372036854775807"`,
		`"x":-2147483649,"y":1e3,"z":1.0`: `"x":"-2147483649","y":"1e3","z":"1.0"`,
		`"id":1,"subject":17`:             `"subject":"17"`,
		`"subject":""`:                    ``,
	} {
		events, err := parseEvents([]byte(eventWith(sent)), true)
		if err != nil {
			t.Errorf("%s: %v", sent, err)
			continue
		}
		checkRead(t, events[0].Value, append(events[0].Headers, header("ce_id", events[0].ID)), read)
	}
}

func TestInvalidEvents(t *testing.T) {
	for members, says := range map[string]string{
		`"type":true`:                     "type must be a string",
		`"specversion":1.0`:               "specversion must be a string",
		`"subject":"a\nb"`:                "U+000A",
		`"x":"\u0085"`:                    "U+0085",
		`"x":"\uffff"`:                    "U+FFFF",
		`"x":"\ud800"`:                    "surrogate",
		`"x":"\udc00\ud800"`:              "surrogate",
		`"dataschema":"/s"`:               "absolute uri",
		`"datacontenttype":"","data":"x"`: "is empty",
		`"datacontenttype":"json"`:        "media type",
		`"time":"2020-01-01T10:00:00"`:    "rfc 3339",
		`"time":"2020-01-01T1:00:00,5Z"`:  "rfc 3339",
		`"time":"2020-02-30T10:00:00Z"`:   "rfc 3339",
		`"time":"2020-01-01T10:00:60Z"`:   "rfc 3339",
		`"sequence":"42"`:                 "set by the server",
		`"offset":"7"`:                    "set by the server",
		`"sequence":"0042","offset":"7"`:  "set by the server",

		`"datacontenttype":"text/plain","data":"\ud800"`: "surrogate",
	} {
		if _, err := parseEvents([]byte(eventWith(members)), true); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want %q", members, err, says)
		}
	}
}

func TestReadRecordsOfKafkaProducers(t *testing.T) {
	const repaired = `"time":"1970-01-01T00:00:01Z","originaltime":"2026-01-01T10:00:00"`
	headers := func(at string) []record.Header {
		return []record.Header{header("ce_id", "1"), header("ce_type", "t"), header("ce_source", "/s"), header("ce_time", at)}
	}
	checkRead(t, nil, headers("2026-01-01T10:00:00"), repaired)
	checkRead(t, nil, headers("2026-01-01T1:00:00,5Z"), `"time":"2026-01-01T01:00:00.5Z"`)
	checkRead(t, []byte("hi"), append(headers("2026-01-01T00:00:00Z"), header("content-type", "text/plain")),
		`"datacontenttype":"text/plain","data_base64":"aGk="`)
	structured := []record.Header{header("content-type", contentEvent)}
	checkRead(t, []byte(eventWith(`"time":"2026-01-01T10:00:00"`)), structured, repaired)
	checkRead(t, []byte(eventWith(`"id":1,"subject":null,"n":5`)), structured, `"n":5`)
}

func TestBinaryModeComesBackOrIsRejected(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		var got eventstore.Event
		g.broker.append = func(_ context.Context, request *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			got = request.Events[0]
			return eventstore.AppendResult{}, nil
		}
		for _, test := range []struct {
			name, value string
			status      int
			members     string
		}{
			{"Content-Encoding", "identity", 201, `"data_base64":"MTIz"`},
			{"Content-Type", "text/plain", 201, `"datacontenttype":"text/plain","data":"123"`},
			{"Content-Type", "text/plain; charset=utf-16", 201, `"datacontenttype":"text/plain; charset=utf-16","data_base64":"MTIz"`},
			{"Content-Encoding", "gzip", 415, ""},
			{"ce-subject", "caf%E9", 400, ""},
			{"ce-subject", "%C0%A0", 400, ""},
			{"ce-subject", "a%0Ab", 400, ""},
			{"ce-sequence", "1", 400, ""},
			{"ce-data", "x", 400, ""},
		} {
			response := g.request("POST", streamPath, "123", "ce-specversion", "1.0", "ce-id", "1", "ce-type", "t", "ce-source", "/s",
				"ce-time", "2026-01-01T00:00:00Z", test.name, test.value)
			if response.status != test.status {
				t.Errorf("%s %s: %d %s", test.name, test.value, response.status, response.body)
			} else if test.status == 201 {
				checkRead(t, got.Value, append(got.Headers, header("ce_id", got.ID)), test.members)
			}
		}
	})
}

// An empty batch stores nothing, but its condition is checked.
func TestEmptyBatch(t *testing.T) {
	withServer(t, Config{}, func(g *testServer) {
		for _, test := range []struct {
			events   int64
			expected string
			status   int
		}{{0, "any", 200}, {0, "none", 200}, {0, "exists", 409}, {3, "exists", 200}, {3, "2", 200}, {3, "1", 409}, {3, "none", 409}} {
			g.broker.read = fakeStream(test.events, 10, 1)
			got := g.request("POST", streamPath, "[]", "Content-Type", contentBatch, "Expected-Version", test.expected)
			if got.status != test.status {
				t.Errorf("%+v: %d %s", test, got.status, got.body)
			}
		}
	})
}

// Earlier releases accept any text as a source, and programs rely on that.
func TestSourceMayBeAnyText(t *testing.T) {
	for _, source := range []string{"order service", "/50%", `{tenant}|orders`} {
		if _, err := parseEvents([]byte(`{"specversion":"1.0","id":"1","type":"t","source":"`+source+`"}`), true); err != nil {
			t.Errorf("source %q: %v", source, err)
		}
	}
}

func TestAttributesOfABatchAreBounded(t *testing.T) {
	var attributes strings.Builder
	for i := range 100 {
		fmt.Fprintf(&attributes, `,"a%d":0`, i)
	}
	copies := make([]string, 700)
	for i := range copies {
		copies[i] = fmt.Sprintf(`{"specversion":"1.0","id":"%d","type":"t","source":"/","sequence":"0","offset":"0"%s}`, i, &attributes)
	}
	if _, err := parseEvents([]byte("["+strings.Join(copies, ",")+"]"), false); err == nil || !strings.Contains(err.Error(), "attributes in one append") {
		t.Errorf("got %v", err)
	}
}
