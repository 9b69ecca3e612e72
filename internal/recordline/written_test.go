package recordline

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/log/record"
)

var pieces = []string{
	`"`, `\`, "\n", "\r", "\t", "\x00", "\x7f", "\xff", "\xc3", "é", "😀", " ", "0", "9", "-", ".", ",", ":", "{", "}", "[", "]",
	"a", "n", "u", "Z", "=", "/", "null", "Base64", `\u0041`, `\ud83d`, "2147483648", "9223372036854775808", `,"transaction":"aborted"`,
}

func drawRecord(t *rapid.T, pieces []string) *Record {
	text := rapid.Map(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 5), func(s []string) []byte { return []byte(strings.Join(s, "")) })
	field := rapid.OneOf(text, text, rapid.Just([]byte(nil)))
	r := &Record{
		Partition: rapid.Int32Min(0).Draw(t, "partition"), Offset: rapid.Int64Range(0, 1e17).Draw(t, "offset"),
		Timestamp: rapid.Int64Range(0, 1e14).Draw(t, "timestamp"), Key: field.Draw(t, "key"), Value: field.Draw(t, "value"),
	}
	for range rapid.IntRange(0, 3).Draw(t, "headers") {
		r.Headers = append(r.Headers, record.Header{Key: text.Draw(t, "name"), Value: field.Draw(t, "header")})
	}
	return r
}

func TestShortcutTakesTheUsualLines(t *testing.T) {
	usual := slices.DeleteFunc(slices.Clone(pieces), func(s string) bool { return s == "\x00" || s == "\x7f" })
	rapid.Check(t, func(t *rapid.T) {
		want := drawRecord(t, usual)
		line := want.Append(nil)
		if got, length := new(Reader).parseWritten(append(line, "\n{"...)); length != len(line) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: %d bytes, %+v", line, length, got)
		}
	})
}

// The shortcut never sees a whole line of a text that arrives byte by byte. Each piece is tried at each place of a line.
func TestShortcutEqualsTheGeneralWay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		line, piece := drawRecord(t, pieces).Append(nil), rapid.SampledFrom(append(pieces, "")).Draw(t, "piece")
		removed, limit := rapid.IntRange(0, 4).Draw(t, "removed"), rapid.IntRange(0, 1000).Draw(t, "header bytes")
		for at := range len(line) + 1 {
			text := slices.Concat(line, []byte("\r\n"), line[:at], []byte(piece), line[min(at+removed, len(line)):], []byte("\n"), line)
			var got, want []*Record
			err := (&Reader{MaxHeaderBytes: limit}).Read(bytes.NewReader(text), func(r *Record) error { got = append(got, r); return nil })
			wantErr := (&Reader{MaxHeaderBytes: limit}).Read(iotest.OneByteReader(bytes.NewReader(text)), func(r *Record) error { want = append(want, r); return nil })
			if !reflect.DeepEqual(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
				t.Fatalf("%q:\n got %+v, %v\nwant %+v, %v", text, got, err, want, wantErr)
			}
		}
	})
}
