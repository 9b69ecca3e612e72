package sealed_test

import (
	"testing"

	"github.com/stela-db/stela/internal/sealed"
)

func TestOnlyAnEqualRecordOpensAText(t *testing.T) {
	record := func(key, value, id string) sealed.Record {
		return sealed.Record{Key: []byte(key), Value: []byte(value), Headers: [][]byte{[]byte("ce_id"), []byte(id)}}
	}
	own := record("ada", "{}", "1")
	text := own.Seal("the card is blocked")
	if got, ok := record("ada", "{}", "1").Open(text); !ok || got != "the card is blocked" {
		t.Errorf("an equal record reads %q, %t", got, ok)
	}
	for _, other := range []sealed.Record{record("ada", "", "1"), record("ada", "{}", "2"), record("ad", "a{}", "1"), {}} {
		if got, ok := other.Open(text); ok || got != "" {
			t.Errorf("%q reads %q", other, got)
		}
	}
	for _, damaged := range []string{"", "!", "AAAA", text[:len(text)-4]} {
		if got, ok := own.Open(damaged); ok {
			t.Errorf("%q opens as %q", damaged, got)
		}
	}
}
