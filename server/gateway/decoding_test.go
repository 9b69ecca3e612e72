package gateway_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
	"github.com/stela-db/stela/internal/testkit/testregistry"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/gateway"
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
		gateway.CheckResponse(n.t, "GET /v1/topics/{topic}/records", status, headers, body)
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
		n.shows("/metrics", `stela_schema_lookups_total{result="found"} 5`)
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
