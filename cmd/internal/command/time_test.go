package command

import (
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 12, 28, 12, 0, 0, 0, time.FixedZone("", 2*60*60))
	for want, texts := range map[string][]string{
		"2026-12-28T09:00:00Z": {
			"1h", "-1h", "60m", "now-1h", "1 hour ago", "0.5h30m", "1798448400", "@1798448400", "1798448400000", "1798448400000000000",
			"2026-12-28T09:00:00Z", "2026-12-28t09:00:00z", "2026-12-28 09:00:00 UTC", "2026-12-28 11:00", "2026-12-28T10:00:00+0100",
		},
		"2026-12-28T09:00:00.25Z": {"1798448400.25", "1798448400250", "2026-12-28 11:00:00.250"},
		"2026-12-21T10:00:00Z":    {"7d", "1w", "6d24h", "7 days"},
		"2026-12-26T22:00:00Z":    {"2026-12-27", "yesterday"},
	} {
		for _, text := range texts {
			if at, err := ParseTime(text, now); err != nil || at.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q: got %v, %v; want %s", text, at.UTC(), err, want)
			}
		}
	}
	for _, text := range []string{"", "5", "20261227", "17984484000", "+1h", "1mo", "1M", "-3M", "01/02/2026", "2026-02-30", "10:00", "99999w"} {
		if at, err := ParseTime(text, now); err == nil {
			t.Errorf("%q was read as %v", text, at)
		}
	}
}
