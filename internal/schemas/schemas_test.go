package schemas_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/testregistry"
)

func withRegistry(t *testing.T, test func(*testing.T, *testregistry.Registry, *schemas.Registry)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		remote := testregistry.New(t)
		registry := schemas.New(&schemas.Config{URL: "http://registry/", Transport: remote, Compile: formats.Compile}, nil)
		defer registry.Close()
		test(t, remote, registry)
	})
}

func framed(id int, data string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), data...)
}

func value(data []byte) schemas.Part { return schemas.Part{Topic: "t", Data: data} }

// expect checks the text of a decoding, or a part of its error.
func expect(t *testing.T, s *schemas.Session, data []byte, text, reason string) {
	t.Helper()
	if d := s.DecodeWaiting(t.Context(), value(data)); d.Text != text || !strings.Contains(d.Error, reason) {
		t.Errorf("got %+v, want %s%s", d, text, reason)
	}
}

func TestRecordsOfConfluentSerializers(t *testing.T) {
	withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
		s := registry.Session(nil)
		for _, r := range remote.Records {
			expect(t, s, r.Key, r.KeyJSON, "")
			expect(t, s, r.Value, r.ValueJSON, "")
			expect(t, s, r.Value[:len(r.Value)-1], "", "does not fit")
		}
		for _, plain := range []string{"", "\x00\x00\x00\x01", `{"a":1}`, "\x00\x00\x00\x00\x00\x00\x00\x07"} {
			if d := s.Decode(value([]byte(plain))); d != nil {
				t.Errorf("%q: %+v", plain, d)
			}
		}
	})
}

func TestOutage(t *testing.T) {
	withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
		s, known, other := registry.Session(nil), remote.Records[0], remote.Records[1]
		expect(t, s, known.Value, known.ValueJSON, "")
		remote.Hangs.Store(true)
		remote.Requests.Store(0)
		expect(t, s, other.Value, "", "did not respond")
		for id := range 1000 {
			expect(t, s, framed(100+id, ""), "", "did not respond")
		}
		if n := remote.Requests.Load(); n != 1 {
			t.Errorf("%d requests during an outage", n)
		}
		for range 2 { // The refresh fails.
			time.Sleep(time.Hour)
			expect(t, s, known.Value, known.ValueJSON, "")
		}
		time.Sleep(time.Minute)
		remote.Hangs.Store(false)
		expect(t, s, other.Value, other.ValueJSON, "")
	})
}

func TestRandomIDs(t *testing.T) {
	withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
		known := remote.Records[0]
		expect(t, registry.Session(nil), known.Value, known.ValueJSON, "")
		for reader := range 20 {
			s := registry.Session(nil)
			for id := range 1000 {
				s.Decode(value(framed(100+1000*reader+id, "")))
			}
		}
		time.Sleep(time.Second - time.Nanosecond) // The requests of the next second would race with the count.
		first := remote.Requests.Load()
		time.Sleep(30 * time.Second)
		if all := remote.Requests.Swap(0); first > 210 || all > 1050 {
			t.Errorf("%d requests in the first second, and %d in all", first, all)
		}
		expect(t, registry.Session(nil), known.Value, known.ValueJSON, "")
		expect(t, registry.Session(nil), framed(100, ""), "", "does not have it")
		if n := remote.Requests.Load(); n != 0 {
			t.Errorf("%d requests for cached results", n)
		}
	})
}

func TestCacheIsBounded(t *testing.T) {
	withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
		large := fmt.Appendf(nil, `{"schemaType":"JSON","schema":"%s"}`, strings.Repeat(" ", 1<<20))
		s, cached := registry.Session(nil), 0
		for id := 100; id < 110; id++ {
			remote.Responses[fmt.Sprint("/schemas/ids/", id)] = large
			expect(t, s, framed(id, "1"), "1", "")
		}
		remote.Hangs.Store(true)
		for id := 100; id < 110; id++ {
			cached += len(s.Decode(value(framed(id, "1"))).Text)
		}
		if cached != 7 {
			t.Errorf("%d schemas of over 1 MiB are cached", cached)
		}
	})
}

func TestPermissionFollowsSubjects(t *testing.T) {
	withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
		reader := func(topic string) *schemas.Session {
			return registry.Session(func(name string) bool { return name == topic })
		}
		remote.Responses["/schemas/ids/100"] = []byte(`{"schema":"\"int\""}`)
		remote.Responses["/schemas/ids/100/versions"] = []byte(`[{"subject":"hr-pay-value"},{"subject":"b-shop.Order"},{"subject":"shop.Order"}]`)
		remote.Responses["/schemas/ids/101"] = []byte(`{"schema":"\"Secret\""}`)
		for _, topic := range []string{"hr-pay", "b", "shop.Order", "_schemas"} {
			expect(t, reader(topic), framed(100, "\x02"), "1", "")
		}
		expect(t, reader("hr"), framed(101, ""), "", "no topic that you may read")
		time.Sleep(time.Hour)
		remote.Responses["/schemas/ids/100/versions"] = []byte(`[{"subject":"hr-key"}]`)
		expect(t, reader("hr"), framed(100, "\x02"), "", "no topic that you may read")
		synctest.Wait()
		expect(t, reader("hr"), framed(100, "\x02"), "1", "")
	})
}

func TestResponses(t *testing.T) {
	const refers = `"references":[{"name":"a.E","subject":"a/e","version":1}]`
	for _, test := range []struct{ response, text, reason string }{
		{`{"schema":"[\"a.E\"]",` + refers + `}`, `"X"`, ""},
		{`{"schema":"\"b\"","references":[{"subject":"gone"}]}`, "", `reference "gone"`},
		{`{"schema":"{"}`, "", "invalid"},
		{`{"schemaType":"XML"}`, "", "is not AVRO"},
		{`<html>`, "", "check --schema-registry"},
		{strings.Repeat(" ", 3<<20), "", "larger than"},
	} {
		withRegistry(t, func(t *testing.T, remote *testregistry.Registry, registry *schemas.Registry) {
			remote.Responses["/schemas/ids/100"] = []byte(test.response)
			// This schema refers to itself.
			remote.Responses["/subjects/a%2Fe/versions/1"] = fmt.Appendf(nil, `{"schema":%q,%s}`, `{"type":"enum","name":"a.E","symbols":["X"]}`, refers)
			expect(t, registry.Session(nil), framed(100, "\x00\x00"), test.text, test.reason)
		})
	}
}
