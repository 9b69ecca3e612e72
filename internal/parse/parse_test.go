package parse_test

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stela-db/stela/internal/parse"
)

var now = time.Date(2026, 12, 28, 12, 0, 0, 0, time.FixedZone("EET", 2*60*60))

// check reads each text, and expects its key as the result or its cause in the error.
func check[T comparable](t *testing.T, read func(string) (T, error), results map[T][]string, causes map[string][]string) {
	t.Helper()
	for want, texts := range results {
		for _, text := range texts {
			if got, err := read(text); err != nil || got != want {
				t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
	for cause, texts := range causes {
		for _, text := range texts {
			if got, err := read(text); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, cause)
			}
		}
	}
}

func inUTC(read func(string, time.Time) (time.Time, error), now time.Time) func(string) (string, error) {
	return func(text string) (string, error) {
		at, err := read(parse.RestorePlus(text), now)
		return at.UTC().Format(time.RFC3339Nano), err
	}
}

func TestTime(t *testing.T) {
	check(t, inUTC(parse.Time, now), map[string][]string{
		"2026-12-28T09:00:00Z": {
			"1h", "-1h", "60m", "now-1h", "1 hour ago", "0.5h30m", "PT1H", "1798448400", "@1798448400", "1798448400000", "1798448400000000000",
			"2026-12-28T09:00:00Z", "2026-12-28t09:00:00z", "2026-12-28 09:00:00 UTC", "2026-12-28 11:00", "2026-12-28T10:00:00+0100",
			"2026-12-28 09:00:00Z", "2026-12-28 09:00:00+00", "2026-12-28T04:00-05:00", "2026-12-28T10:00:00 01:00", " 2026-12-28  9:00 GMT\r\n",
			"20261228T090000Z", "2026-12-28T11", "2026/12/28 11:00", "2026-12-28_11:00", "today 11:00", "2026-12-28 11:00 EET",
			"Mon, 28 Dec 2026 09:00:00 GMT", "Mon Dec 28 09:00:00 UTC 2026", "Mon Dec 28 09:00:00 AM UTC 2026", "Mon Dec 28 10:00:00 2026 +0100",
			"2026-12-28 10:00:00 +0100 CET", "2026-12-28T10:00+01:00[Europe/Paris]", "28/Dec/2026:09:00:00 +0000", "December 28, 2026, 11:00 am",
			"Mon Dec 28 2026 10:00:00 GMT+0100 (Central European Standard Time)",
		},
		"2026-12-28T09:00:00.25Z": {"1798448400.25", "1798448400250", "2026-12-28 11:00:00.250", "2026-12-28 11:00:00,250"},
		"2026-12-21T10:00:00Z":    {"7d", "1w", "6d24h", "7 days"},
		"2026-12-26T22:00:00Z":    {"2026-12-27", "yesterday", "27 Dec 2026", "2026-12-27+02:00"},
		"2026-12-29T10:00:00Z":    {"in 1 day", "now+24h", "tomorrow 12pm"},
		"2034-03-04T22:06:50Z":    {"@2025122810"},
	}, map[string][]string{
		"write 2025-12-28T10:00:00": {"2025122810", "2512281000", "202512281000", "20251228100000"},
		"a date or a number":        {"20261227"},
		"10, 13, 16 or 19 digits":   {"5", "17984484000"},
		"months":                    {"1mo", "1M", "-3M", "1 year ago"},
		"order of day and month":    {"01/02/2026", "1.2.26 10:00"},
		"no such day":               {"2026-02-30", "2026-28-12"},
		"time of day":               {"2026-12-28 25:00", "2026-12-28 10.30"},
		"add the day":               {"10:00"},
		"not the local zone":        {"2026-12-28 10:00 IST", "Mon Dec 28 09:00:00 CST 2026"},
		"292 years":                 {"99999w"},
		"write it like":             {"", "+1h", "in 1h ago", "2026-12-28-10", "20261228-1000", "2026-12-281", strings.Repeat("1s", 1000)},
	})
}

func TestTimeWhenClocksChange(t *testing.T) {
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		t.Fatal(err)
	}
	check(t, inUTC(parse.Time, now.In(paris)), map[string][]string{
		"2026-10-25T00:30:00Z": {"2026-10-25 02:30 CEST"},
		"2026-10-25T01:30:00Z": {"2026-10-25 02:30 CET"},
		"2026-10-25T02:00:00Z": {"2026-10-25 03:00"},
	}, map[string][]string{"add +02:00 or +01:00": {"2026-10-25 02:30"}, "skip it": {"2026-03-29 02:30"}})
}

func TestPastAndFutureTime(t *testing.T) {
	soon := map[string][]string{"2026-12-28T10:00:30Z": {"in 30s"}}
	check(t, inUTC(parse.PastTime, now), soon, map[string][]string{"in the future": {"2062-12-28", "@2025122810", "2026-12-28 12:00Z"}})
	check(t, inUTC(parse.FutureTime, now), soon, map[string][]string{"not a future time": {"10m", "now", "today"}})
	check(t, inUTC(parse.PastTime, time.Unix(2025122810, 0)), map[string][]string{"2034-03-04T22:06:50Z": {"2025122810"}}, nil)
}

func TestDuration(t *testing.T) {
	check(t, parse.Duration, map[time.Duration][]string{
		0:                {"0", "0d"},
		72 * time.Hour:   {"3d", "3D", "+3 days", "P3D", "P2DT24H", " 72h\r"},
		90 * time.Minute: {"1h30m", "1h 30m", "1 hour, 30 mins", "1.5hrs", "PT90M", "090min"},
		-168 * time.Hour: {"-1w", "-P1W"},
	}, map[string][]string{
		"add a unit": {"30", "-1.5"}, "months": {"1M", "P1M", "1y"}, "292 years": {"15000w15000w"},
		"write it like": {"", "P", "PT", "1h30", "1,5h", "1:30", "2 days ago", "--1d"},
	})
	check(t, parse.Seconds, map[time.Duration][]string{1500 * time.Millisecond: {"1.5", "1500ms"}}, nil)
}

func TestSize(t *testing.T) {
	check(t, parse.Size, map[int64][]string{
		-1: {"-1"}, 10: {"010", "10B", "10 bytes"}, 512_000: {"512KB", "512kB", "512 kb"}, 4_100_000_000: {"4.1GB"},
		1 << 30: {"1Gi", "1GiB", "1gib", "1G", "1024m"}, 3 << 19: {"1.5MiB"},
	}, map[string][]string{"not a number of bytes": {"", "MiB", "1,5GB", "1.000", "8Mbit", "1iB", "50%"}, "too large": {"8192PiB"}})
}

func TestPath(t *testing.T) {
	getenv := func(name string) (string, bool) { return map[string]string{"HOME": "/h"}[name], name == "HOME" }
	check(t, func(text string) (string, error) { return parse.Path(text, getenv) },
		map[string][]string{"/h/b": {"~/b", "$HOME/b", "${HOME}/b", "/h/b"}, "s3://b/~": {"s3://b/~"}},
		map[string][]string{"another user": {"~ada/b"}, "not set": {"$NONE/b"}})
}

func FuzzSpellings(f *testing.F) {
	for _, text := range []string{"Mon Dec 28 10:00:00 2026 +0100", "P1DT.5H", "-.5GiB", "now-1h\n\xff"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, badTime := parse.Time(text, now)
		_, badSize := parse.Size(text)
		d, badDuration := parse.Duration(text)
		for _, err := range []error{badTime, badSize, badDuration} {
			if err != nil && (len(err.Error()) > 600 || strings.ContainsAny(err.Error(), "\n\x1b")) {
				t.Errorf("the error is not a short line: %q", err)
			}
		}
		if again, err := parse.Duration(d.String()); again != d || err != nil {
			t.Errorf("%v reads back as %v, %v", d, again, err)
		}
	})
}
