package recordline

import (
	"bytes"
	"errors"
	"io"
	"math"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stela-db/stela/log/record"
)

func readAll(text io.Reader) (records []*Record, err error) {
	reader := Reader{Now: time.Unix(1e9, 0).UTC(), MaxHeaderBytes: 1 << 20, OnTopic: func(*Topic) error { return nil }}
	err = reader.Read(text, func(r *Record) error {
		records = append(records, r)
		return nil
	})
	return records, err
}

const (
	first  = `{"key":"a}\"","value":"\\"}`
	second = `{"value":{"base64":"AA=="}}`
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for name, text := range map[string]string{
		"CR":       first + "\r" + second + "\r",
		"joined":   "\ufeff" + first + "\r\n\r\n\ufeff" + second + "\x1a",
		"array":    "[\n  " + first + ",\n  " + second + "\n]\n",
		"indented": strings.ReplaceAll(first, ",", ",\n  ") + second,
		"UTF-16":   "\xff\xfe" + strings.Join(strings.Split(first+"\r\n"+second, ""), "\x00") + "\x00",
	} {
		got, err := readAll(strings.NewReader(text))
		if err != nil || len(got) != 2 || string(got[0].Key) != `a}"` || string(got[0].Value) != `\` || string(got[1].Value) != `{"base64":"AA=="}` {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestErrorsNameTheLineAndTheCause(t *testing.T) {
	for line, says := range map[string]string{
		`{"value":1,"Value":2}`:                         "given twice",
		`{"value":1,"headers":[{"name":1,"name":2}]}`:   "given twice",
		`{"value":1,"headers":"h"}`:                     "headers: expected",
		`{"value":1,"partition":-1}`:                    "partition cannot",
		`{"value":1,"time":"2026-01-01","timestamp":1}`: "exclude each other",
		`{"value":1,"version":3,"effect":"erase"}`:      "marker",
		`{"valueBase64":"?"}`:                           "base64",
		`{"value":"\ud83d"}`:                            "surrogate",
		"{\"value\":\"\xfc\"}":                          "not UTF-8",
		`{"value":1,}`:                                  "invalid character",
		`{"value":"a` + "\n" + first:                    "within a string",
		`{"export":2}`:                                  "format 2",
		`{"id":"1","type":"t","source":"/s"}`:           "stela topic export",
		`key,value`:                                     "expected a JSON object",

		`{"value":1,"headers":{"` + strings.Repeat("n", 2000) + `":[` + strings.Repeat("0,", 1000) + `0]}}`: "too many headers",
	} {
		_, err := readAll(strings.NewReader(first + "\r\n\r" + line))
		if err == nil || !strings.HasPrefix(err.Error(), "line 3: ") || !strings.Contains(err.Error(), says) {
			t.Errorf("%.60s: got %v, want %q", line, err, says)
		}
	}
}

func TestCutValuesAreErrors(t *testing.T) {
	for _, text := range []string{first, second, "[" + first + "," + second + "]"} {
		for end := 1; end < len(text); end++ {
			if _, err := readAll(strings.NewReader(text[:end])); !errors.Is(err, ErrCut) {
				t.Errorf("%s: %v", text[:end], err)
			}
		}
	}
}

func checkRoundTrip(t *testing.T, r *Record) {
	t.Helper()
	line := r.Append(nil)
	if got, err := readAll(bytes.NewReader(line)); err != nil || !reflect.DeepEqual(got, []*Record{r}) || bytes.ContainsAny(line, "\r\n") {
		t.Errorf("%+v does not come back from %s: %v", r, line, err)
	}
}

// The input serves both as a text to read, and as the bytes of a record to write.
func FuzzJSONLines(f *testing.F) {
	f.Add([]byte(first+"\n"+second), int64(-1))
	f.Add([]byte(`{"topic":"t","offset":1,"time":"2026-01-01","key":{"base64":"/w=="},"value":null,"headers":{"h":["",null]}}`), int64(0))
	f.Add([]byte(`{"export":1,"partitions":1,"configs":{"a":1}} {"records":[{"valueBase64":"","headers":[{"name":""}]}]} {"exported":1}`), int64(1))
	f.Add([]byte("\x00\x7f\u2028\ufeff\ufffd😀"), int64(math.MaxInt64))
	f.Add([]byte("\xff"), int64(math.MinInt64))
	f.Fuzz(func(t *testing.T, text []byte, timestamp int64) {
		text = append([]byte{}, text[:min(len(text), 1<<16)]...)
		checkRoundTrip(t, &Record{Timestamp: timestamp, Key: text, Value: text, Headers: []record.Header{{Key: text}, {Key: []byte{}, Value: text}}})
		records, err := readAll(bytes.NewReader(text))
		slowly, slowErr := readAll(iotest.OneByteReader(bytes.NewReader(text)))
		if !reflect.DeepEqual(records, slowly) || (err == nil) != (slowErr == nil) {
			t.Errorf("the result depends on the size of reads: %v and %v", err, slowErr)
		}
		for _, r := range records {
			r.Topic, r.Untimed, r.Partition, r.Offset = "", false, max(r.Partition, 0), max(r.Offset, 0)
			checkRoundTrip(t, r)
		}
	})
}
