package imports

import (
	"slices"
	"testing"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
)

type lines = []recordline.Record

// event returns a line of the stream "k". A negative offset means none, and an empty value an erased event.
func event(offset, timestamp int64, value string, id ...string) recordline.Record {
	r := recordline.Record{Offset: offset, Timestamp: timestamp, Key: []byte("k"), Value: []byte(value)}
	if value == "" {
		r.Value, r.Headers = nil, []record.Header{{Key: []byte("ce_erased"), Value: []byte("true")}}
	}
	for _, id := range id {
		r.Headers = append(r.Headers, record.Header{Key: []byte("ce_id"), Value: []byte(id)})
	}
	return r
}

func TestMatch(t *testing.T) {
	marker := event(1, 9, `{"before":1,"erase":true}`, "m")
	marker.Headers = append(marker.Headers,
		record.Header{Key: []byte("ce_type"), Value: []byte("stela.stream.truncated")}, record.Header{Key: []byte("ce_source"), Value: []byte("/stela")})
	laterMarker := marker
	laterMarker.Offset = 2
	plain, erased := lines{event(0, 5, "a")}, lines{event(0, 5, ""), marker}
	for name, test := range map[string]struct {
		topic, input lines
		want         []Verdict
	}{
		"no identity":            {plain, lines{event(-1, 5, "a")}, []Verdict{Missing}},
		"equal copies":           {plain, lines{event(7, 5, "a"), event(8, 5, "a"), event(9, 5, "a")}, []Verdict{Present, Missing, Missing}},
		"same value again":       {plain, lines{event(0, 6, "a")}, []Verdict{Missing}},
		"erased in the source":   {plain, lines{event(7, 5, "")}, []Verdict{Present}},
		"reused id":              {lines{event(0, 5, "a", "1")}, lines{event(-1, 5, "b", "1")}, []Verdict{ReusedID}},
		"erased, by id":          {lines{event(0, 5, "", "1")}, lines{event(-1, 6, "a", "1"), event(-1, 1, "b", "2")}, []Verdict{Present, Missing}},
		"erased, id stripped":    {lines{event(0, 5, "", "1")}, lines{event(0, 99, "a")}, []Verdict{MaybeErased}},
		"erased, by origin":      {erased, lines{event(0, 5, "a"), event(1, 9, "b")}, []Verdict{Present, Missing}},
		"erased, dated later":    {erased, lines{event(0, 99, "a"), event(-1, 99, "a")}, []Verdict{MaybeErased, MaybeErased}},
		"around the marker":      {erased, lines{marker, event(0, 1, "a"), event(2, 1, "b")}, []Verdict{Present, MaybeErased, Missing}},
		"before the last erased": {lines{event(0, 5, ""), event(1, 6, "")}, lines{event(0, 5, "a"), event(4, 6, "b")}, []Verdict{Present, MaybeErased}},
		"shifted within a batch": {lines{event(0, 5, ""), event(1, 5, "")}, lines{event(1, 5, "a"), event(2, 5, "b")}, []Verdict{Present, MaybeErased}},
		"lost before an erasure": {erased, lines{event(1, 8, "a", "1"), event(2, 9, "b", "2"), event(-1, 1, "c", "3")}, []Verdict{BeforeErasure, Missing, Missing}},
		"backdated after it":     {erased, lines{marker, event(2, 1, "a", "1")}, []Verdict{Present, Missing}},
		"partly erased":          {lines{event(0, 5, ""), event(1, 6, "a"), laterMarker}, lines{event(2, 7, "b", "1")}, []Verdict{Missing}},
		"pending erasure":        {lines{plain[0], marker}, lines{event(0, 99, "a")}, []Verdict{MaybeErased}},
	} {
		s := Stored{EventStore: true, Renumbered: true, ErasedInSource: map[string]bool{"k": true}}
		for i := range test.topic {
			s.Add(&test.topic[i])
			s.AddVersion(&test.topic[i], int64(i))
		}
		m, got := s.NewMatcher(), []Verdict(nil)
		for _, r := range test.input {
			verdict, _ := m.Match(&r, Position{Offset: r.Offset})
			got = append(got, verdict)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
