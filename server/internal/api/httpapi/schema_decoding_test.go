package httpapi_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
	"github.com/stela-db/stela/internal/testkit/testregistry"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/api/httpapi"
)

// A decodingNode has a topic for each recorded record.
type decodingNode struct {
	*securedNode

	registry *testregistry.Registry
	user     who
}

func withDecodingNode(t *testing.T, test func(*decodingNode)) {
	t.Helper()
	registry := testregistry.New(t)
	withSecuredNode(t, func(secured *securedNode) {
		n := &decodingNode{secured, registry, who{certificate: true}}
		for _, r := range registry.Records {
			n.fill(r.Topic, binaryLine(r.Key, r.Value))
		}
		test(n)
	}, func(c *server.Config) {
		c.SchemaRegistry = &schemas.Config{URL: "http://registry", Transport: registry, Compile: formats.Compile}
	})
}

func binaryLine(key, value []byte) string {
	return fmt.Sprintf(`{"keyBase64":%q,"valueBase64":%q}`+"\n", base64.StdEncoding.EncodeToString(key), base64.StdEncoding.EncodeToString(value))
}

func (n *decodingNode) fill(topic, records string) {
	n.t.Helper()
	n.request(n.user, "POST", "/v1/topics", `{"name":"`+topic+`","partitions":3}`)
	if status, _, text := n.request(n.user, "POST", "/v1/topics/"+topic+"/records", records, "Content-Type", lines); status != 201 {
		n.t.Fatal(status, text)
	}
}

func (n *decodingNode) shows(target string, texts ...string) string {
	n.t.Helper()
	status, headers, body := n.request(n.user, "GET", target, "")
	if strings.Contains(target, "/records") {
		httpapi.CheckResponse(n.t, "GET /v1/topics/{topic}/records", status, headers, body)
	}
	for _, text := range texts {
		if !strings.Contains(body, text) {
			n.t.Errorf("%s: %d %.1500s, wanted %s", target, status, body, text)
		}
	}
	return body
}

func TestDecodedReads(t *testing.T) {
	withDecodingNode(t, func(n *decodingNode) {
		for _, r := range n.registry.Records {
			route, stored := "/v1/topics/"+r.Topic+"/records?", base64.StdEncoding.EncodeToString(r.Value)
			if r.Topic == "json" { // These bytes pass as text.
				stored = `"value":"\u0000\u0000`
			}
			page := n.shows(route+"field=id=9007199254740993", stored, `"text":`+strconv.Quote(r.KeyJSON), `\"id\":9007199254740993`)
			n.shows(route+"field=id=9007199254740992", `"records":[]`)
			n.shows(route+"text=CUSTOMER&clip=6&direction=backward", `"text":"{\"id\":"`, "clippedFrom")
			n.fill("copy", page)
			_, _, download := n.request(n.user, "GET", "/v1/topics/copy/records?field=customer.name", "", "Accept", lines)
			if !strings.Contains(download, stored) || strings.Contains(download, "Decoded") {
				t.Errorf("download of a copy: %s", download)
			}
		}
		n.shows("/v1/topics/avro/records?key=order-1", "PAID")
		n.shows("/v1/topics/protobuf/records?field=@key.region=eu", "EUR")
		n.shows("/v1/topics/avro/records?field=a..b", "write a path")
		n.shows("/v1/story?id=order-1", "PAID")
		n.request(n.user, "PUT", "/v1/queues/q", `{"topics":["copy"]}`, "Content-Type", "application/json")
		n.fill("copy", binaryLine([]byte("s"), n.registry.Records[0].Value))
		n.shows("/v1/topics/copy/queues/q/messages", "PAID")
		n.shows("/v1/topics/copy/records?stream=s&offset=0", "PAID")
		// Five schemas are looked up for their own topics, and again for the copy's three keys and three values.
		n.shows("/metrics", `stela_schema_lookups_total{result="found"} 11`)
	})
}

func TestDecodingNeedsTheTopicOfTheSchema(t *testing.T) {
	withDecodingNode(t, func(n *decodingNode) {
		n.fill("own", binaryLine(nil, n.registry.Records[0].Value))
		n.user = who{user: "bob", password: "secret"}
		n.addUser("bob", "secret")
		n.allow(acl("bob", "own", kadm.OpRead))
		n.shows("/v1/topics/own/records", "valueBase64", "no topic that you may read")
		n.shows("/v1/topics/own/records?field=state", `"records":[]`, `"undecoded"`)
		n.allow(acl("bob", "avro", kadm.OpRead))
		n.shows("/v1/topics/own/records?field=state", "PAID")
	})
}

func TestDecodingWithAHangingRegistry(t *testing.T) {
	withDecodingNode(t, func(n *decodingNode) {
		n.fill("plain", `{"value":{"a":1}}`)
		n.registry.Hangs.Store(true)
		done := make(chan string, 1)
		go func() { done <- n.shows("/v1/topics/avro/records", "valueBase64", "has not responded") }()
		time.Sleep(time.Second)
		n.shows("/v1/topics/plain/records?field=a=1", `"offset":0`)
		if synctest.Wait(); len(done) > 0 {
			t.Error("a search of another topic has waited for the registry")
		}
		<-done
		n.shows("/v1/topics/avro/records?field=id", `"undecoded":"schema`)
	})
}

func TestDecodingBoundsARequest(t *testing.T) {
	withDecodingNode(t, func(n *decodingNode) {
		// Each record has 9 bytes, and 50 kB of JSON.
		n.registry.Responses["/schemas/ids/100"] = fmt.Appendf(nil, `{"schema":%q}`, `{"type":"array","items":"null"}`)
		n.fill("nulls", strings.Repeat(binaryLine(nil, []byte("\x00\x00\x00\x00\x64\xa0\x9c\x01\x00")), 2000))
		n.shows("/v1/topics/nulls/records?limit=300", "null,null", "read fewer records")
		var page recordsPage
		if err := json.Unmarshal([]byte(n.shows("/v1/topics/nulls/records?text=7")), &page); err != nil || page.Remaining < 1000 {
			t.Errorf("one search has left %d records: %v", page.Remaining, err)
		}
	})
}

func TestFieldSearchExplainsItself(t *testing.T) {
	withDecodingNode(t, func(n *decodingNode) {
		n.fill("mixed", `{"value":{"a":1}}`+"\n"+strings.Repeat(binaryLine(nil, []byte("a=1")), 2))
		n.shows("/v1/topics/mixed/records?field=a=2", `"undecodedRecords":2`, "is not JSON", "values such as 1")
		n.shows("/v1/topics/mixed/records?field=a=1+%26%26+b=2", "takes one field")
		n.shows("/v1/topics/avro/records?field=at=2024-02-29T13:30:01.1230+01:00", "PAID")
	})
}

func TestRoutesShareTheTurnsOfDecoding(t *testing.T) {
	var started atomic.Int64
	var finish chan struct{}
	decode := func([]byte) ([]byte, int, error) {
		started.Add(1)
		<-finish
		return []byte("12345"), 0, nil
	}
	registry := testregistry.New(t)
	withSecuredNode(t, func(secured *securedNode) {
		n := &decodingNode{secured, registry, who{certificate: true}}
		finish = make(chan struct{})
		// A key of eight bytes is decoded only if the route passes on its topic.
		const key = "\x00\x00\x00\x00\x02\x04ab"
		n.fill("avro", binaryLine(nil, nil))
		n.request(n.user, "PUT", "/v1/queues/q", `{"topics":["avro"]}`, "Content-Type", "application/json")
		n.fill("avro", binaryLine([]byte(key), nil))
		turns := max(1, runtime.GOMAXPROCS(0)/2)
		var readers sync.WaitGroup
		for _, route := range []string{"/v1/topics/avro/queues/q/messages", "/v1/topics/avro/records", "/v1/story?id=12345"} {
			for range turns + 1 {
				readers.Go(func() { n.shows(route, `"text":"12345"`) })
			}
		}
		if time.Sleep(time.Second); started.Load() != int64(turns) {
			t.Errorf("%d decodings run in %d turns", started.Load(), turns)
		}
		close(finish)
		readers.Wait()
	}, func(c *server.Config) {
		c.SchemaRegistry = &schemas.Config{
			URL: "http://registry", Transport: registry, Compile: func(string, []schemas.Source) (schemas.Decoder, error) { return decode, nil },
		}
	})
}
