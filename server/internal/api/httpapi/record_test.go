package httpapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server/internal/api/httpapi"
)

const lines = "application/jsonl"

// call sends a request, checks the response against the specification and returns its body.
func (n *node) call(want int, method, target, body string, header ...string) string {
	n.t.Helper()
	status, headers, text := n.request(method, target, body, header...)
	if status != want {
		n.t.Fatalf("%s %.200s: %d %.500s, wanted %d", method, target, status, text, want)
	}
	path, _, _ := strings.Cut(target, "?")
	parts := strings.Split(path, "/")
	for i := 3; i < len(parts); i += 2 {
		if variable := map[string]string{"topics": "{topic}", "groups": "{group}", "queues": "{group}", "streams": "{stream}"}[parts[i-1]]; variable != "" {
			parts[i] = variable
		} else if parts[i-1] == "messages" {
			parts[i], parts[i+1] = "{partition}", "{offset}"
		}
	}
	httpapi.CheckResponse(n.t, method+" "+strings.Join(parts, "/"), status, headers, text)
	return text
}

// says is call for a response that must contain a text.
func (n *node) says(text string, want int, method, target, body string, header ...string) {
	n.t.Helper()
	if got := n.call(want, method, target, body, header...); !strings.Contains(got, text) {
		n.t.Errorf("%s %.200s: %.800s, wanted %s", method, target, got, text)
	}
}

func (n *node) produce(records ...*kgo.Record) {
	n.t.Helper()
	if err := n.kafka.ProduceSync(n.t.Context(), records...).FirstErr(); err != nil {
		n.t.Fatal(err)
	}
}

type recordsPage struct {
	Records     []struct{ Key, Value, Topic string }
	Start, Next string
	Remaining   int
}

func (n *node) page(target string) (page recordsPage) {
	n.t.Helper()
	if err := json.Unmarshal([]byte(n.call(200, "GET", target, "")), &page); err != nil {
		n.t.Fatal(err)
	}
	return page
}

// keys follows the pages of a read or a story to their end.
func (n *node) keys(target string) (keys []string, pages int) {
	n.t.Helper()
	for after := ""; ; pages++ {
		page := n.page(target + after)
		for _, r := range page.Records {
			keys = append(keys, r.Key)
		}
		if page.Next == "" || page.Start != "" && page.Remaining == 0 {
			return keys, pages + 1
		}
		after = "&after=" + url.QueryEscape(page.Next)
	}
}

// Whatever the size of a page and the direction, a small search returns each match once and in the order of time.
func TestRecordsArePagedWithoutGaps(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("clicks", 5, nil)
		var records []*kgo.Record
		for i := range 300 {
			records = append(records, &kgo.Record{
				Topic: "clicks", Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, "Größe %d", i%7), Timestamp: time.Now().Add(time.Duration(i-300) * time.Second),
				Headers: []kgo.RecordHeader{{Key: fmt.Sprint("h", i%2), Value: fmt.Append(nil, i%3)}},
			})
		}
		for batch := range slices.Chunk(records, 70) {
			n.produce(batch...)
		}
		for query, matches := range map[string]func(int) bool{
			"text=":                  func(int) bool { return true },
			"key=0":                  func(i int) bool { return i == 0 },
			"text=GR%C3%96%C3%9Fe+3": func(i int) bool { return i%7 == 3 },
			"header=h1":              func(i int) bool { return i%2 == 1 },
			"header=h0%3D2&text=e+1": func(i int) bool { return i%2 == 0 && i%3 == 2 && i%7 == 1 },
			"header=h0+%3D+2":        func(i int) bool { return i%2 == 0 && i%3 == 2 },
			"partition=3":            func(i int) bool { return records[i].Partition == 3 },
		} {
			var want []string
			for i := range records {
				if matches(i) {
					want = append(want, fmt.Sprint(i))
				}
			}
			for _, direction := range []string{"forward", "backward"} {
				for _, limit := range []int{7, 64, 1000} {
					target := fmt.Sprintf("/v1/topics/clicks/records?%s&direction=%s&limit=%d", query, direction, limit)
					if got, _ := n.keys(target); !slices.Equal(got, want) {
						t.Errorf("%s: got %v, wanted %v", target, got, want)
					}
				}
				slices.Reverse(want)
			}
		}
		at := url.QueryEscape(records[100].Timestamp.Format(time.RFC3339Nano))
		n.says(`"key":"100"`, 200, "GET", "/v1/topics/clicks/records?limit=1&time="+at, "")
		n.says(`"key":"100"`, 200, "GET", "/v1/topics/clicks/records?limit=1&direction=backward&time="+at, "")
		east := records[100].Timestamp.In(time.FixedZone("", 3600)).Format("2006-01-02+15:04:05.000")
		for _, at := range []string{east + "+01:00", east + "%2B01", east + "&zone=%2B01:00"} {
			n.says(`"key":"100"`, 200, "GET", "/v1/topics/clicks/records?limit=1&wait=500ms&time="+at, "")
		}
		n.says("a date or a number", 400, "GET", "/v1/topics/clicks/records?time=2025122810", "")
		place := fmt.Sprintf("/v1/topics/clicks/records?limit=1&partition=%d&offset=%d", records[200].Partition, records[200].Offset)
		n.says(`"key":"200"`, 200, "GET", place, "")
		n.says(`"key":"200"`, 200, "GET", place+"&direction=backward", "")
	})
}

func TestSearchOfALargeTopicTakesSeveralRequests(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("large", 1, nil)
		n.produce(&kgo.Record{Topic: "large", Key: []byte("oldest")})
		for range 100 {
			n.produce(&kgo.Record{Topic: "large", Value: make([]byte, 900_000)})
		}
		if keys, pages := n.keys("/v1/topics/large/records?direction=backward&key=oldest"); len(keys) != 1 || pages < 2 {
			t.Errorf("%v in %d pages", keys, pages)
		}
		if text := n.call(200, "GET", "/v1/topics/large/records?direction=backward&limit=1", ""); len(text) > 1_300_000 {
			t.Errorf("900,000 zeros take %d bytes", len(text))
		}
		n.says(`"clippedFrom":900000`, 200, "GET", "/v1/topics/large/records?direction=backward&limit=1&clip=10", "")
	})
}

// A download can be uploaded, and Kafka's clients see what HTTP has written.
func TestRecordsSurviveADownloadAndAnUpload(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("a", 3, nil)
		n.createTopic("b", 3, nil)
		n.call(201, "POST", "/v1/topics/a/records?key=k&header=x%3D1&header=x%3D2", "\xff\x00")
		n.call(201, "POST", "/v1/topics/a/records?key=", "")
		n.call(201, "POST", "/v1/topics/a/records", "\ufeff"+`{"key":7,"value":{"n": 12345678901234567890}}`+"\r\n\r\n"+
			`{"keyBase64":"/w==","value":null,"headers":[{"name":"h","value":null}]}`, "Content-Type", "application/x-ndjson")
		download := n.call(200, "GET", "/v1/topics/a/records", "", "Accept", lines)
		for _, want := range []string{
			`"key":"k","valueBase64":"/wA=","headers":[{"name":"x","value":"1"},{"name":"x","value":"2"}]`, `"key":"","value":""`,
			`"key":"7","value":"{\"n\": 12345678901234567890}"`, `"keyBase64":"/w==","value":null,"headers":[{"name":"h","value":null}]`,
		} {
			if !strings.Contains(download, want) {
				t.Errorf("no %s in\n%s", want, download)
			}
		}
		n.call(201, "POST", "/v1/topics/b/records", download, "Content-Type", lines)
		if again := n.call(200, "GET", "/v1/topics/b/records", "", "Accept", lines); again != download {
			t.Errorf("downloaded\n%s\nand after an upload\n%s", download, again)
		}
		same := &kgo.Record{Topic: "a", Key: []byte("k"), Value: []byte("from Kafka")}
		n.produce(same)
		if keys, _ := n.keys(fmt.Sprint("/v1/topics/a/records?key=k&partition=", same.Partition)); len(keys) != 2 {
			t.Errorf("HTTP and Kafka choose different partitions for a key: %v", keys)
		}
	})
}

func TestCopiesGoToThePartitionsOfTheirKeys(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("copy", 7, nil)
		original := &kgo.Record{Topic: "copy", Key: []byte("k")}
		n.produce(original)
		n.says(fmt.Sprintf(`[{"partition":%d,"offset":1},{"partition":%d,`, original.Partition, (original.Partition+1)%7), 201, "POST", "/v1/topics/copy/records",
			fmt.Sprintf(`{"partition":9,"offset":0,"key":"k","value":""}`+"\n"+`{"partition":%d,"offset":0,"value":""}`, original.Partition+8), "Content-Type", lines)
	})
}

func TestRepeatedEventsGetNoWrongOffsets(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("ledger", 1, map[string]*string{"eventstore.enable": new("true")})
		post := func(want string, ids ...string) {
			t.Helper()
			body := ""
			for _, id := range ids {
				body += `{"key":"k","value":"{}","headers":[{"name":"ce_specversion","value":"1.0"},{"name":"ce_type","value":"t"},` +
					`{"name":"ce_source","value":"/s"},{"name":"ce_id","value":"` + id + `"}]}` + "\n"
			}
			n.says(want, 201, "POST", "/v1/topics/ledger/records", body, "Content-Type", lines)
		}
		post(`"offset":0}]`, "e1")
		post(`"offset":-1},{"partition":0,"offset":-1}]`, "e1", "e2")
		post(`"offset":-1},{"partition":0,"offset":-1}]`, "e2", "e1")
		post(`"offset":1}]`, "e2")
		post(`"offset":2},{"partition":0,"offset":3}]`, "e3", "e4")
	})
}

func TestReadWaitsForARecord(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("quiet", 2, nil)
		end := n.page("/v1/topics/quiet/records?after=end&wait=1").Next
		time.AfterFunc(time.Second, func() { n.kafka.Produce(n.t.Context(), &kgo.Record{Topic: "quiet", Key: []byte("new")}, nil) })
		n.says(`"key":"new"`, 200, "GET", "/v1/topics/quiet/records?wait=8&after="+end, "")

		n.call(204, "DELETE", "/v1/topics/quiet", "")
		n.createTopic("quiet", 2, nil)
		n.says("invalid-cursor", 400, "GET", "/v1/topics/quiet/records?after="+end, "")
	})
}

func TestInvalidRecordsStoreNothing(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("t", 2, map[string]*string{"cleanup.policy": new("compact")})
		const good = `{"key":"k","value":"v"}` + "\n"
		for line, says := range map[string]string{
			`{"key":"k"}`:                                  "line 2: the record has no value",
			`{"value":"v"}`:                                "needs a key",
			`{"key":"k","valeu":"v"}`:                      "unknown field",
			`{"key":"k","value":"v","partition":2}`:        "0 to 1",
			`{"key":"k","value":"v","clippedFrom":9}`:      "clipped",
			`{"key":"k","value":"v","transaction":"open"}`: "open",
			`{"key":"k","value":"v","valueBase64":"dg=="}`: "exclude each other",
			`{"key":"k","value":"v","time":"soon"}`:        "soon",
		} {
			n.says(says, 400, "POST", "/v1/topics/t/records", good+line, "Content-Type", lines)
		}
		n.call(413, "POST", "/v1/topics/t/records", good+`{"key":"k","value":"`+strings.Repeat("x", 2<<20)+`"}`, "Content-Type", lines)
		n.says("record 2: its time", 422, "POST", "/v1/topics/t/records", good+`{"key":"other","value":"v","time":"2999-01-01T00:00:00Z"}`, "Content-Type", lines)
		n.call(415, "POST", "/v1/topics/t/records", `{"records":[]}`, "Content-Type", "application/vnd.kafka.json.v2+json")
		n.call(400, "POST", "/v1/topics/t/records?key=k", good, "Content-Type", lines)
		n.call(404, "POST", "/v1/topics/nonesuch/records", "v")
		n.call(400, "POST", "/v1/topics/__audit_log/records", "v")
		n.says(`"records":[]`, 200, "GET", "/v1/topics/t/records", "")
		for _, query := range []string{"offset=1", "partition=2", "limit=0", "time=soon", "after=x", "after=end&time=2026-01-01T00:00:00Z", "direction=backward&wait=1", "kye=1"} {
			n.call(400, "GET", "/v1/topics/t/records?"+query, "")
		}
	})
}

// A story has the records of its key, and those that share a correlation id with one of them, in whichever topic that is found.
func TestStory(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("m-orders", 2, map[string]*string{"eventstore.enable": new("true")})
		n.createTopic("a-mail", 2, nil)
		n.createTopic("z-audit", 2, nil)
		record := func(topic, key, header, correlation string) *kgo.Record {
			return &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte("{}"), Headers: []kgo.RecordHeader{{Key: header, Value: []byte(correlation)}}}
		}
		n.produce(
			record("m-orders", "o1", "ce_correlationid", "c1"), record("m-orders", "o1", "ce_correlationid", "c1"),
			record("m-orders", "warehouse", "ce_correlationid", "c1"), record("m-orders", "warehouse", "ce_correlationid", "other"),
			record("z-audit", "o1", "correlation_id", "c2"), record("a-mail", "late", "X-Correlation-ID", "c2"),
			record("a-mail", "named", "kafka_correlationId", "o1"), record("a-mail", "unrelated", "id", "c1"),
		)
		for _, limit := range []string{"1", "100"} {
			keys, _ := n.keys("/v1/story?id=o1&limit=" + limit)
			if slices.Sort(keys); strings.Join(keys, " ") != "late named o1 o1 o1 warehouse" {
				t.Errorf("limit %s: %v", limit, keys)
			}
		}

		// follow returns the distinct keys of the pages up to the first that has nothing left to do.
		after := ""
		follow := func(limit string) string {
			keys := map[string]bool{}
			for range 100 {
				var page struct {
					recordsPage
					Follow struct {
						Searched     bool
						TopicsBehind int
					}
				}
				if err := json.Unmarshal([]byte(n.call(200, "GET", "/v1/story?id=o1&follow=all&limit="+limit+after, "")), &page); err != nil {
					t.Fatal(err)
				}
				for _, r := range page.Records {
					keys[r.Key] = true
				}
				if after = "&after=" + url.QueryEscape(page.Next); page.Follow.Searched && page.Follow.TopicsBehind == 0 {
					break
				}
			}
			return strings.Join(slices.Sorted(maps.Keys(keys)), " ")
		}
		expect := func(limit, want string) {
			t.Helper()
			if got := follow(limit); got != want {
				t.Errorf("followed with limit %s: %q, wanted %q", limit, got, want)
			}
		}
		expect("1", "late named o1 warehouse")
		for _, limit := range []string{"1", "100"} {
			n.createTopic("new-"+limit, 2, nil)
			n.produce(record("a-mail", "early", "correlation_id", "new-"+limit), record("a-mail", "unrelated", "id", "c1"))
			expect(limit, "")
			n.produce(record("new-"+limit, "reply", "correlation_id", "c2"), record("z-audit", "audit", "correlation_id", "c1"))
			expect(limit, "audit reply")
			n.produce(record("m-orders", "o1", "ce_correlationid", "new-"+limit))
			expect(limit, "early o1")
		}
		n.call(400, "GET", "/v1/story?id=o1"+after, "")
		n.call(400, "GET", "/v1/story?id=o1&follow=yes", "")
		n.call(400, "GET", "/v1/story", "")
		n.call(400, "GET", "/v1/story?id=o1&after=y.AAAA", "")
	})
}

// A search that returns nothing still uses the node, so what it has examined counts.
func TestSearchesCountAgainstQuotas(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		admin := who{certificate: true}
		n.request(admin, "POST", "/v1/topics", `{"name":"t"}`)
		n.request(admin, "POST", "/v1/topics/t/records", strings.Repeat("x", 500_000))
		changed, err := n.admin.AlterClientQuotas(n.t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1000}},
		}})
		if err != nil || changed[0].Err != nil {
			t.Fatal(err, changed)
		}
		for user, target := range map[string]string{"alice": "/v1/topics/t/records?text=y", "bob": "/v1/story?id=y"} {
			n.addUser(user, "secret")
			n.allow(acl(user, "t", kadm.OpRead))
			for _, want := range []int{200, 429} {
				if status, _, text := n.request(who{user: user, password: "secret"}, "GET", target, ""); status != want {
					t.Errorf("%s: %d %s, wanted %d", target, status, text, want)
				}
			}
		}
	})
}
