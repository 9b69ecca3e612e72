package cloudevents

import (
	"encoding/json"
	"strings"
	"testing"
)

func FuzzValidJSON(f *testing.F) {
	for _, seed := range []string{
		"", " ", "null", "nul", "-", "-0", "01", "1.", "1e+", "1E-2", "NaN", "1 2", "[1,]", "[,]", `{"a":1,}`, `{"a":1,"a":[true]}`, `{a:1}`,
		`"\u12"`, `"\ud800"`, `"\x"`, "\"\xff\"", "\"\t\"", "\ufeff{}", "{}\x00", "\r\n{}\t",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if got := ValidJSON(data); got != json.Valid(data) {
			t.Errorf("%q is valid: %v, unlike for encoding/json", data, got)
		}
	})
}

func TestValidJSONLimitsNesting(t *testing.T) {
	for depth, want := range map[int]bool{10_000: true, 10_001: false} {
		if got := ValidJSON([]byte(strings.Repeat("[", depth) + strings.Repeat("]", depth))); got != want {
			t.Errorf("%d levels are valid: %v", depth, got)
		}
	}
}

func BenchmarkValidJSON(b *testing.B) {
	data := []byte(`{"order":"9827","total":12900,"lines":[` + strings.Repeat(`{"sku":"blue-shirt-xl","quantity":2,"price":2150},`, 5) + `null]}`)
	for name, valid := range map[string]func([]byte) bool{"ValidJSON": ValidJSON, "json.Valid": json.Valid} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				valid(data)
			}
		})
	}
}
