package httpapi_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (n *node) download(topic string) string {
	n.t.Helper()
	return n.call(200, "GET", "/v1/topics/"+topic+"/records?limit=10000", "", "Accept", lines)
}

func (n *node) upload(status int, topic, text string) string {
	n.t.Helper()
	return n.call(status, "POST", "/v1/topics/"+topic+"/records", text, "Content-Type", lines)
}

func (n *node) createEventStores(names ...string) {
	for _, name := range names {
		n.createTopic(name, 1, map[string]*string{"eventstore.enable": new("true")})
	}
}

func TestRepeatedUploadsStoreEachEventOnce(t *testing.T) {
	for name, headers := range map[string]func(int) []kgo.RecordHeader{
		"ids":    func(i int) []kgo.RecordHeader { return []kgo.RecordHeader{{Key: "ce_id", Value: fmt.Append(nil, i)}} },
		"no ids": func(int) []kgo.RecordHeader { return nil },
		"one id of many sources": func(i int) []kgo.RecordHeader {
			return []kgo.RecordHeader{{Key: "ce_id", Value: []byte("1")}, {Key: "ce_source", Value: fmt.Append(nil, i)}}
		},
		"expected versions": func(i int) []kgo.RecordHeader {
			expected := strings.Replace(fmt.Sprint(i-1), "-1", "none", 1)
			return []kgo.RecordHeader{{Key: "ce_id", Value: fmt.Append(nil, i)}, {Key: "es-expected-version", Value: []byte(expected)}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *node) {
				n.createEventStores("a", "parts", "overlapping", "concurrent")
				at := time.Now()
				for i := range 100 {
					n.produce(&kgo.Record{Topic: "a", Key: []byte("k"), Value: []byte("{}"), Headers: headers(i), Timestamp: at})
				}
				whole := n.download("a")
				for _, size := range []int{50, 50, 30} {
					for part := range slices.Chunk(strings.SplitAfter(whole, "\n"), size) {
						n.upload(201, "parts", strings.Join(part, ""))
					}
				}
				n.upload(201, "overlapping", whole+whole)
				var uploads sync.WaitGroup
				for range 3 {
					uploads.Go(func() { n.upload(201, "concurrent", whole) })
				}
				uploads.Wait()
				for _, topic := range []string{"parts", "overlapping", "concurrent"} {
					if got := n.download(topic); got != whole {
						n.t.Errorf("%s has %d events: %.300s", topic, strings.Count(got, "\n"), got)
					}
				}
			})
		})
	}
}

func TestUploadsTakeWhatStelaPrints(t *testing.T) {
	const want = `{"partition":0,"offset":0,"timestamp":-1,"key":"k","valueBase64":"/w==","headers":[{"name":"h","value":"1"},{"name":"h","value":null}]}` + "\n"
	withNode(t, func(n *node) {
		for name, text := range map[string]string{
			"consume": `{"topic":"a","partition":0,"offset":7,"time":"1969-12-31T23:59:59.999Z","key":"k","value":{"base64":"/w=="},"headers":{"h":["1",null]}}`,
			"queue":   `{"messages":[{"receipt":"r","deliveries":2,` + want[1:] + `],"lockMs":30000}`,
			"page":    `{"records":[` + want + `],"start":"r.a","next":"r.b","scanned":1,"remaining":0}`,
			"export":  `{"export":1,"topic":"a","partitions":1,"configs":{}}` + "\r" + want + `{"exported":1}`,
			"aborted": `{"offset":0,"value":"never","transaction":"aborted"}` + "\n" + want,
		} {
			n.createTopic(name, 1, nil)
			if status, _, text := n.request("POST", "/v1/topics/"+name+"/records", text, "Content-Type", lines); status != 201 || n.download(name) != want {
				t.Errorf("%s: %d %s, and the topic has %s", name, status, text, n.download(name))
			}
		}
	})
}

func TestUploadsKeepTruncations(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a", "copy", "other")
		for _, stream := range []string{"a/streams/hidden", "a/streams/erased", "a/streams/forged", "other/streams/hidden"} {
			n.call(201, "POST", "/v1/topics/"+stream, "["+event(stream+"0", "0")+","+event(stream+"1", "1")+"]", "Content-Type", batch)
		}
		early := n.download("a")
		n.upload(201, "copy", early)
		n.call(200, "DELETE", "/v1/topics/a/streams/hidden?before=1", "")
		n.call(202, "DELETE", "/v1/topics/a/streams/erased?before=2&erase=true", "")
		n.call(201, "POST", "/v1/topics/a/streams/forged",
			`[{"specversion":"1.0","id":"f","type":"stela.stream.truncated","source":"/stela","data":{"before":2,"erase":true}}]`, "Content-Type", batch)
		for _, text := range []string{n.download("a"), n.download("a"), early} {
			n.upload(201, "copy", text)
		}
		time.Sleep(time.Minute)
		for _, path := range []string{"/streams/hidden", "/streams/erased", "/streams/forged", "/streams/erased/erasure"} {
			n.says(n.call(200, "GET", "/v1/topics/a"+path, ""), 200, "GET", "/v1/topics/copy"+path, "")
		}
		if got, want := n.download("copy"), n.download("a"); got != want {
			t.Errorf("got\n%swanted\n%s", got, want)
		}

		// The marker would hide an event that is not from the download.
		before := n.download("other")
		if text := n.upload(400, "other", n.download("a")); !strings.Contains(text, "would hide other events") || n.download("other") != before {
			t.Errorf("%s, and the topic has\n%s", text, n.download("other"))
		}
	})
}

func TestUploadedTruncationsNeedDelete(t *testing.T) {
	const text = `{"offset":0,"key":"k","value":"1"}
{"offset":1,"key":"k","value":{"before":1},"headers":{"ce_id":"m","ce_type":"stela.stream.truncated","ce_source":"/stela"}}`
	withSecuredNode(t, func(n *securedNode) {
		admin := who{certificate: true}
		n.request(admin, "POST", "/v1/topics", `{"name":"t","configs":{"eventstore.enable":true}}`)
		n.addUser("alice", "secret")
		for _, step := range []struct {
			operation    kadm.ACLOperation
			upload, read int
		}{{kadm.OpWrite, 403, 404}, {kadm.OpDelete, 201, 410}} {
			n.allow(acl("alice", "t", step.operation))
			upload, _, _ := n.request(who{user: "alice", password: "secret"}, "POST", "/v1/topics/t/records", text, "Content-Type", lines)
			if read, _, _ := n.request(admin, "GET", "/v1/topics/t/streams/k?from=0", ""); upload != step.upload || read != step.read {
				t.Errorf("%+v: the upload got %d, and the read %d", step, upload, read)
			}
		}
	})
}

func TestUploadsIgnoreNoCondition(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a")
		for name, value := range map[string]string{"Expected-Version": "3", "If-Match": `"3"`, "If-None-Match": "*"} {
			n.call(400, "POST", "/v1/topics/a/records?key=k", "x", name, value)
		}
	})
}

func TestUploadsRefuseErasedEventsWithoutIDs(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a", "same-offset", "other-offset")
		n.createTopic("other-time", 1, map[string]*string{"eventstore.enable": new("true"), "message.timestamp.type": new("LogAppendTime")})
		n.upload(201, "a", fmt.Sprintf(`{"key":"ann","value":"secret","timestamp":%d}`, time.Now().Add(30*time.Minute).UnixMilli()))
		n.upload(201, "other-offset", `{"key":"bob","value":"first"}`)
		early := n.download("a")
		for _, topic := range []string{"same-offset", "other-offset", "other-time"} {
			n.upload(201, topic, early)
			n.call(202, "DELETE", "/v1/topics/"+topic+"/streams/ann?before=1&erase=true", "")
			if topic == "other-offset" { // The event has not been rewritten yet.
				n.upload(400, topic, early)
			}
			time.Sleep(time.Minute)
			status := 400
			if topic == "same-offset" { // Its origin identifies the event.
				status = 201
			}
			if text := n.upload(status, topic, early); strings.Contains(text, "erased event") != (status == 400) || strings.Contains(n.download(topic), "secret") {
				t.Errorf("%s, and %s has\n%s", text, topic, n.download(topic))
			}
			n.upload(201, topic, n.download(topic))
			n.upload(400, topic, n.download(topic)+early)
			if status == 400 {
				n.upload(400, topic, early+n.download(topic))
			}
			n.call(200, "PATCH", "/v1/topics/"+topic, `{"configs":{"message.timestamp.type":"CreateTime"}}`)
			n.upload(status, topic, early)
		}
	})
}

func TestUploadsRefuseErasedEventsWithOtherTimes(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a")
		copyAt := func(at time.Time) string {
			return fmt.Sprintf(`{"key":"ann","value":"secret","partition":0,"offset":7,"timestamp":%d}`, at.UnixMilli())
		}
		written := time.Now()
		n.upload(201, "a", copyAt(written))
		time.Sleep(time.Minute)
		n.call(202, "DELETE", "/v1/topics/a/streams/ann?before=1&erase=true", "")
		for range 2 { // The erasure is first pending, and then done.
			n.upload(400, "a", copyAt(written.Add(-time.Second)))
			n.upload(400, "a", copyAt(written.Add(time.Second)))
			time.Sleep(time.Minute)
		}
		n.upload(400, "a", copyAt(time.Now()))
		n.upload(201, "a", n.download("a")+strings.Replace(copyAt(written), "secret", "follows the marker", 1))
	})
}

func TestUploadsRefuseErasedEventsThatLackTheirIDs(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a")
		const event = `{"key":"ann","value":"secret","partition":0,"offset":7,"timestamp":`
		n.upload(201, "a", event+`5,"headers":[{"name":"ce_id","value":"1"}]}`)
		n.call(202, "DELETE", "/v1/topics/a/streams/ann?before=1&erase=true", "")
		for range 2 { // The erasure is first pending, and then done.
			n.upload(400, "a", event+"5}")
			time.Sleep(time.Minute)
		}
		n.upload(400, "a", event+"6}")
	})
}

func TestUploadsRefuseLostEventsOfAnErasedStream(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a")
		lost := func(key string, at time.Time) string {
			return fmt.Sprintf(`{"key":%q,"value":"secret","partition":0,"offset":7,"timestamp":%d,"headers":{"ce_id":"lost"}}`, key, at.UnixMilli())
		}
		n.upload(201, "a", `{"key":"ann","value":"1"}`+"\n"+`{"key":"bob","value":"1"}`+"\n"+`{"key":"bob","value":"2"}`)
		written := time.Now()
		time.Sleep(time.Minute)
		n.call(202, "DELETE", "/v1/topics/a/streams/ann?before=end&erase=true", "")
		n.call(202, "DELETE", "/v1/topics/a/streams/bob?before=1&erase=true", "")
		for range 2 { // The erasure is first pending, and then done.
			n.upload(400, "a", lost("ann", written))
			time.Sleep(time.Minute)
		}
		n.upload(201, "a", lost("bob", written))
		n.upload(201, "a", lost("ann", time.Now()))
	})
}

// A copy by way of a Kafka consumer has the erased events, but its markers only truncate.
func TestUploadsRefuseEventsErasedInTheOriginal(t *testing.T) {
	withNode(t, func(n *node) {
		n.createEventStores("a")
		n.upload(201, "a", `{"key":"ann","value":null,"headers":[{"name":"ce_erased","value":"true"}],"partition":0,"offset":7,"timestamp":5}`)
		n.call(200, "DELETE", "/v1/topics/a/streams/ann?before=1", "")
		n.upload(400, "a", `{"key":"ann","value":"secret","partition":0,"offset":7,"timestamp":5}`)
	})
}

func TestUploadsKeepTheOrderOfKeysThatHaveMoved(t *testing.T) {
	line := func(partition, offset, second int) string {
		return fmt.Sprintf(`{"partition":%d,"offset":%d,"time":"1999-12-31T23:59:%02d.000Z","key":"k","value":"%[3]d","headers":[]}`+"\n", partition, offset, second)
	}
	withNode(t, func(n *node) {
		n.createEventStores("events")
		n.createTopic("table", 1, map[string]*string{"cleanup.policy": new("compact")})
		n.createTopic("plain", 1, nil)
		for topic, ifUnclear := range map[string]int{"events": 400, "table": 400, "plain": 201} {
			positions := n.upload(201, topic, line(0, 0, 2)+line(1, 0, 1)+line(1, 1, 3))
			if got := n.download(topic); got != line(0, 0, 1)+line(0, 1, 2)+line(0, 2, 3) || !strings.Contains(positions, `[{"partition":0,"offset":1}`) {
				t.Errorf("%s has\n%safter the response %s", topic, got, positions)
			}
			n.upload(ifUnclear, topic, line(0, 7, 9)+line(1, 7, 9))
		}
	})
}

func TestUploadSaysThatKeysMove(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("prices", 2, nil)
		for source := range 2 {
			text := n.upload(201, "prices", fmt.Sprintf(`{"topic":"prices","partition":%d,"offset":0,"ts":5,"key":"a","payload":"1"}`, source))
			if hasStayed := strings.Contains(text, fmt.Sprintf(`"partition":%d`, source)); hasStayed == strings.Contains(text, "keys have moved") {
				t.Errorf("a key of partition %d got the response %s", source, text)
			}
		}
	})
}
