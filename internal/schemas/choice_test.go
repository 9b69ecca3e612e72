package schemas_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/testregistry"
)

// A version is a schema in a catalog, or a reference to one.
type version struct {
	ID, Version                       int
	Name, Subject, Schema, SchemaType string
	References                        []version
}

// A catalog is a registry with the contexts .a and .b, which looks for ids as Confluent's does.
type catalog []version

func (c catalog) RoundTrip(r *http.Request) (*http.Response, error) {
	w, scope := httptest.NewRecorder(), r.URL.Query().Get("subject")
	path, isPinned := strings.CutPrefix(r.URL.Path, "/contexts/.a")
	if isPinned {
		scope = ":.a:"
	}
	find := func(is func(string) bool) int {
		return slices.IndexFunc(c, func(v version) bool {
			return path == fmt.Sprintf("/subjects/%s/versions/%d", v.Subject, v.Version) ||
				strings.TrimSuffix(path, "/versions") == fmt.Sprint("/schemas/ids/", v.ID) && is(v.Subject)
		})
	}
	i := find(func(s string) bool {
		return scope != "" && (strings.HasPrefix(s, scope) || strings.HasSuffix(s, ":"+scope))
	})
	if i < 0 && !strings.HasPrefix(scope, ":") {
		i = find(func(s string) bool { return s[0] != ':' })
	}
	switch {
	case path == "/contexts":
		w.WriteString(`[".",".a",".b"]`)
	case i < 0:
		w.WriteHeader(http.StatusNotFound)
	case strings.HasSuffix(path, "/versions"):
		json.NewEncoder(w).Encode(c[i : i+1])
	default:
		json.NewEncoder(w).Encode(c[i])
	}
	return w.Result(), nil
}

func (c catalog) open(t *testing.T, path string) *schemas.Registry {
	registry := schemas.New(&schemas.Config{URL: "http://registry" + path, Transport: c, Compile: formats.Compile}, nil)
	t.Cleanup(registry.Close)
	return registry
}

func enum(symbol string) string { return `{"type":"enum","name":"E","symbols":["` + symbol + `"]}` }

// shown returns the text or the error of a decoding, or "bytes".
func shown(t *testing.T, s *schemas.Session, p schemas.Part) string {
	if d := s.DecodeWaiting(t.Context(), p); d != nil {
		return d.Text + d.Error
	}
	return "bytes"
}

func TestContexts(t *testing.T) {
	c := catalog{
		{ID: 1, Subject: "refunds-value", Schema: enum("REFUND")},
		{ID: 1, Subject: ":.a:stock-value", Schema: enum("STOCK")},
		{ID: 1, Subject: ":.b:moves-shop.Move", Schema: enum("MOVE")},
		{ID: 2, Subject: "shared", Schema: enum("DEFAULT")},
		{ID: 3, Subject: ":.a:shared", Schema: enum("OWN")},
		{ID: 4, Subject: ":.a:bins-value", Schema: `"E"`, References: []version{{Subject: "shared"}}},
		{ID: 5, Subject: ":.a:twice-value", Schema: enum("A")},
		{ID: 5, Subject: ":.b:twice-value", Schema: enum("B")},
	}
	bubble.Test(t, func(t *testing.T) {
		registry := c.open(t, "")
		for _, test := range []struct {
			id                  int
			topic, header, want string
		}{
			{1, "refunds", "", "REFUND"},
			{1, "stock", "", "STOCK"},
			{1, "moves", "", "MOVE"},
			{1, "copy", "", "several contexts"},
			{1, "letters", "__dlq.errors.topic", "STOCK"},
			{1, "stock", "__value_schema_id", "bytes"},
			{4, "bins", "", "OWN"},
			{4, "copy", "", "OWN"},
			{5, "twice", "", "several contexts"},
		} {
			p := schemas.Part{Topic: test.topic, Data: framed(test.id, "\x00")}
			p.ApplyHeader([]byte(test.header), []byte("stock"))
			s := registry.Session(func(topic string) bool { return topic == p.Topic || topic == "bins" })
			if got := shown(t, s, p); !strings.Contains(got, test.want) {
				t.Errorf("%+v: %s", test, got)
			}
		}
		expect(t, c.open(t, "/contexts/.a").Session(nil), framed(5, "\x00"), `"A"`, "")
	})
}

func TestPlainNumbersNameNoSchema(t *testing.T) {
	c := catalog{{ID: 1, Subject: "t-key", Schema: `"long"`}, {ID: 2, Subject: "t-value", Schema: `"long"`}, {ID: 3, Subject: "shop.N", Schema: `"long"`}}
	bubble.Test(t, func(t *testing.T) {
		s := c.open(t, "").Session(nil)
		for topic, want := range map[string]string{
			"t":     "8192/bytes bytes/8192 bytes/8192 bytes/bytes",
			"other": "bytes/bytes bytes/bytes bytes/8192 bytes/bytes",
		} {
			var got []string
			for id := 1; id <= 4; id++ {
				data := framed(id, "\x80\x80\x01")
				got = append(got, shown(t, s, schemas.Part{Topic: topic, IsKey: true, Data: data})+"/"+shown(t, s, schemas.Part{Topic: topic, Data: data}))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("the keys and values of %s: %v, want %s", topic, got, want)
			}
		}
	})
}

func TestKeysOfACopiedTopic(t *testing.T) {
	c := catalog{{ID: 1, Subject: "t-key", Schema: `"long"`}, {ID: 2, Subject: "t-value", Schema: `"long"`}, {ID: 3, Subject: "other-key", Schema: `"long"`}}
	bubble.Test(t, func(t *testing.T) {
		for id, want := range map[int]string{1: "8192", 2: "bytes", 3: "bytes"} {
			key := schemas.Part{Topic: "east.t", IsKey: true, Data: framed(id, "\x80\x80\x01"), Value: framed(2, "\x00")}
			if got := shown(t, c.open(t, "").Session(nil), key); got != want {
				t.Errorf("the key with the id %d is shown as %s, want %s", id, got, want)
			}
		}
	})
}

func TestPlainKeysLeaveLookupsToValues(t *testing.T) {
	for _, padding := range []int{0, 4, 8} { // a number, a composite key and a windowed key
		withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
			s, known := registry.Session(nil), remote.Records[0]
			key := func(i uint64) schemas.Part {
				return schemas.Part{Topic: "t", IsKey: true, Data: append(binary.BigEndian.AppendUint64(nil, 4e12+i*98765431), make([]byte, padding)...)}
			}
			for i := range uint64(3000) {
				s.Decode(key(i))
			}
			expect(t, s, known.Value, known.ValueJSON, "")
			if n := remote.Requests.Load(); n > 40 {
				t.Errorf("%d requests", n)
			}
			if got := shown(t, s, key(0)) + shown(t, s, key(2999)); padding != 4 && got != "bytesbytes" {
				t.Errorf("plain keys are shown as %s", got)
			}
			if got := shown(t, s, schemas.Part{Topic: "t", IsKey: true, Data: known.Key}); padding != 4 && got != known.KeyJSON {
				t.Errorf("a later key with a schema is shown as %s", got)
			}
		})
	}
}

func TestVersionsOfASharedType(t *testing.T) {
	record := func(name, fieldType string) string {
		return fmt.Sprintf(`{"type":"record","name":%q,"fields":[{"name":"f","type":%q}]}`, name, fieldType)
	}
	to := func(subject string, n int) []version { return []version{{Name: subject, Subject: subject, Version: n}} }
	c := catalog{
		{Subject: "S", Version: 1, Schema: record("S", "int")},
		{Subject: "S", Version: 2, Schema: record("S", "string")},
		{Subject: "A", Schema: record("A", "S"), References: to("S", 1)},
		{Subject: "B", Schema: record("B", "S"), References: to("S", 2)},
		{Subject: "C", Schema: record("C", "S"), References: to("S", 1)},
		{ID: 1, Subject: "t-value", Schema: `["A","B","C"]`, References: slices.Concat(to("A", 0), to("B", 0), to("C", 0))},
		{Subject: "s", Version: 1, Schema: `message S {}`},
		{Subject: "s", Version: 2, Schema: `message S { optional int32 n = 1; }`},
		{Subject: "a", Schema: `import "s";`, References: to("s", 1)},
		{ID: 2, Subject: "t-value", SchemaType: "PROTOBUF", Schema: `import "s"; import "a"; message M { optional S s = 1; }`, References: slices.Concat(to("s", 2), to("a", 0))},
	}
	bubble.Test(t, func(t *testing.T) {
		s := c.open(t, "").Session(nil)
		expect(t, s, framed(1, "\x00\x00"), `{"@type":"A","f":{"f":0}}`, "")
		expect(t, s, framed(1, "\x02\x00"), `{"@type":"B","f":{"f":""}}`, "")
		expect(t, s, framed(1, "\x04\x00"), `{"@type":"C","f":{"f":0}}`, "")
		// These come from serializers that use one version everywhere.
		expect(t, s, framed(1, "\x00\x02x"), `{"@type":"A","f":{"f":"x"}}`, "")
		expect(t, s, framed(1, "\x02\x02"), `{"@type":"B","f":{"f":1}}`, "")
		expect(t, s, framed(2, "\x00\x0a\x02\x08\x07"), `{"s":{"n":7}}`, "")
	})
}

func TestSessionsShareTheTurnsForLargeData(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var started atomic.Int32
		finish := make(chan struct{})
		decode := func([]byte) ([]byte, int, error) {
			started.Add(1)
			<-finish
			return []byte("1"), 0, nil
		}
		registry := schemas.New(&schemas.Config{
			URL: "http://registry", Transport: catalog{{ID: 1, Subject: "t-value"}},
			Compile: func(string, []schemas.Source) (schemas.Decoder, error) { return decode, nil },
		}, nil)
		defer registry.Close()
		var readers sync.WaitGroup
		for range 8 {
			readers.Go(func() { expect(t, registry.Session(nil), framed(1, strings.Repeat("x", 300_000)), "1", "") })
		}
		if synctest.Wait(); started.Load() != 2 {
			t.Errorf("%d decodings run at once", started.Load())
		}
		close(finish)
		readers.Wait()
	})
}
