package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// onBothPaths returns clients of one node with the topic t that append over HTTP and over the Kafka
// API, and a Kafka client.
func onBothPaths(t *testing.T) (map[string]*client.Client, *kgo.Client) {
	t.Helper()
	config := startNode(t)
	kafka := must(kgo.NewClient(kgo.SeedBrokers(config.Brokers...)))
	t.Cleanup(kafka.Close)
	clients := map[string]*client.Client{"kafka": must(client.New(config)), "http": must(client.New(client.Config{HTTP: config.HTTP}))}
	for _, c := range clients {
		t.Cleanup(c.Close)
	}
	create(t, clients["kafka"], "t", 1)
	return clients, kafka
}

// Whatever a Kafka producer has stored can be read and copied to another stream.
func TestCopyStoredRecords(t *testing.T) {
	clients, kafka := onBothPaths(t)
	const structured = "content-type=application/cloudevents+json"
	event := func(more string) string {
		return `{"specversion":"1.0","id":"1","type":"t","source":"/s",` + more + `}`
	}
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("ce_a%d=x", i))
	}
	for name, test := range map[string]struct {
		value, data string // data is what a reader gets, if that is not the value
		headers     []string
	}{
		"time without zone": {value: "{}", headers: []string{"ce_time=2026-01-01T10:00:00"}},
		"leap second":       {value: "{}", headers: []string{"ce_time=2016-12-31t23:59:60z"}},
		"empty attributes":  {value: "{}", headers: []string{"ce_id=", "ce_type=", "ce_source=", "ce_time=", "ce_subject="}},
		"schema":            {value: "{}", headers: []string{"ce_dataschema=https://example.com/s", "ce_partition=3", "ce_anameofmorethantwentyletters=1"}},
		"forbidden values":  {value: "{}", headers: []string{"ce_source=a b", "ce_subject=a\nb\xff", "ce_dataschema=?", "content-type=json"}},
		"long value":        {value: "{}", headers: []string{"ce_x=" + strings.Repeat("x", 5000)}},
		"many attributes":   {value: "{}", headers: many},
		"bytes":             {value: "\xff\x00"},
		"empty":             {value: ""},
		"false json":        {value: "{", headers: []string{"content-type=application/json"}},
		"false markers":     {value: "\xff", headers: []string{"es-data=text", "es-typed=a,b", "ce_a=x", "ce_b= 1"}},
		"deep":              {value: nested(100)},
		"deepest":           {value: nested(10_000)},
		"long number":       {value: strings.Repeat("1", 100)},
		"nulls":             {event(`"time":null,"subject":null,"data":{}`), "{}", []string{structured}},
		"text":              {event(`"datacontenttype":"text/plain","data":"hi"`), "hi", []string{structured}},
		"object as text":    {event(`"datacontenttype":"text/plain","data":{}`), "{}", []string{structured}},
		"types":             {event(`"time":5,"n":5,"b":true,"f":1.5,"o":{"a":1},"data":1`), "1", []string{structured}},
		"only an id":        {`{"id":7,"s\u0065quence":"x","data":1}`, "1", []string{structured}},
		"false base64":      {value: event(`"data_base64":"?"`), headers: []string{structured}},
	} {
		t.Run(name, func(t *testing.T) {
			record := &kgo.Record{Topic: "t", Key: []byte(name), Value: []byte(test.value)}
			for _, header := range test.headers {
				key, value, _ := strings.Cut(header, "=")
				record.Headers = append(record.Headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
			}
			if err := kafka.ProduceSync(t.Context(), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
			events, err := clients["http"].Stream("t", name).All(t.Context())
			if test.data == "" {
				test.data = test.value
			}
			if err != nil || len(events) != 1 || string(events[0].Data) != test.data {
				t.Fatalf("read %.200v, %v", events, err)
			}
			for path, c := range clients {
				got, want := appendAndRead(t, c.Stream("t", name+path), events[0]), events[0]
				if want.Time.IsZero() {
					want.Time = got.Time
				}
				if want.ContentType == "" && want.Format == client.FormatDefault {
					want.ContentType = "application/json"
				}
				if diff := cmp.Diff(want, got, cmpopts.IgnoreFields(got, "Offset", "Format")); diff != "" {
					t.Errorf("over %s: %s", path, diff)
				}
			}
		})
	}
}

func appendAndRead(t *testing.T, stream *client.Stream, e client.Event) client.Event {
	t.Helper()
	if _, err := stream.Append(t.Context(), client.ExpectNone, e); err != nil {
		t.Fatal(err)
	}
	events, err := stream.All(t.Context())
	if err != nil || len(events) != 1 {
		t.Fatalf("read %v, %v", events, err)
	}
	return events[0]
}

func TestEventsComeBackOrAreRejected(t *testing.T) {
	clients, _ := onBothPaths(t)
	valid := []client.Event{
		{},
		{ContentType: "text/plain", Data: []byte("a\n\"b\""), Format: client.FormatText},
		{ContentType: "text/plain", Data: []byte("hi")},
		{ContentType: "text/json", Data: []byte(`{"a": 1}`)},
		{ContentType: "application/cloudevents+json", Data: []byte(`{"id":"inner"}`)},
		{Data: []byte("123"), Format: client.FormatBinary},
		{Extensions: []client.Attribute{{Name: "b", Value: "true"}, {Name: "n", Value: "-5"}, {Name: "s", Value: "5"}}, Typed: []string{"b", "n"}},
	}
	invalid := []client.Event{
		{Subject: "a\nb"},
		{Subject: "caf\xe9"},
		{ContentType: "json"},
		{Data: []byte("\"\xe9\"")},
		{Data: []byte("1"), Format: client.FormatText},
		{Time: time.Date(10_000, 1, 1, 0, 0, 0, 0, time.UTC)},
		{Extensions: []client.Attribute{{Name: "sequence", Value: "1"}}},
		{Extensions: []client.Attribute{{Name: "a", Value: "1"}, {Name: "a", Value: "2"}}},
		{Extensions: []client.Attribute{{Name: "a", Value: "1.5"}}, Typed: []string{"a"}},
	}
	for path, c := range clients {
		for i, e := range valid {
			e.ID, e.Type, e.Source, e.Time = "1", "t", "/s", time.Unix(1, 0)
			got := appendAndRead(t, c.Stream("t", fmt.Sprint(path, i)), e)
			if diff := cmp.Diff(e, got, cmpopts.IgnoreFields(e, "Offset")); diff != "" {
				t.Errorf("event %d over %s: %s", i, path, diff)
			}
		}
		for i, e := range invalid {
			e.ID, e.Type, e.Source = "1", "t", "/s"
			if _, err := c.Stream("t", "invalid").Append(t.Context(), client.ExpectAny, e); err == nil {
				t.Errorf("invalid event %d was accepted over %s", i, path)
			}
		}
	}
}
