package command

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// TimeHelp describes what ParseTime reads, for help texts.
const TimeHelp = "a date (2026-11-22), a date and time (local unless it has a zone), a Unix time, or an age such as 15m or 7d"

// ParseTime reads a point in time. A date or time without a zone is in the zone of now. An age counts
// back from now, with or without a minus sign.
func ParseTime(text string, now time.Time) (time.Time, error) {
	word := strings.ToLower(strings.TrimSpace(text))
	midnight := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	if at, ok := map[string]time.Time{"now": now, "today": midnight, "yesterday": midnight.AddDate(0, 0, -1)}[word]; ok {
		return at, nil
	}
	if at, ok := UnixTime(strings.TrimPrefix(word, "@")); ok {
		return at, nil
	}
	if age, ok := parseAge(word); ok && !monthsOrMinutes.MatchString(text) {
		return now.Add(-age), nil
	}
	if at, ok := parseDate(strings.ToUpper(word), now.Location()); ok {
		return at, nil
	}
	return time.Time{}, fmt.Errorf("%q is not a time; write it like 2026-11-22, 2026-11-22T10:00:00Z, 15m, 7d, or as a Unix time", text)
}

var unixTime = regexp.MustCompile(`^([1-9]\d{9})(?:((?:\d{3}){1,3})|\.(\d{1,9}))?$`)

// UnixTime reads seconds, milliseconds, microseconds or nanoseconds since 1970. The number of digits
// tells the unit, which works for the years 2001 to 2286.
func UnixTime(text string) (time.Time, bool) {
	parts := unixTime.FindStringSubmatch(text)
	if parts == nil {
		return time.Time{}, false
	}
	seconds, _ := strconv.ParseInt(parts[1], 10, 64) // The pattern allows only digits.
	nanoseconds, _ := strconv.ParseInt((parts[2] + parts[3] + "000000000")[:9], 10, 64)
	return time.Unix(seconds, nanoseconds), true
}

var (
	ageTerm  = regexp.MustCompile(`^(\d*\.?\d+) ?([a-zµ]+) ?`)
	ageUnits = map[time.Duration][]string{
		time.Nanosecond:    {"ns"},
		time.Microsecond:   {"us", "µs"},
		time.Millisecond:   {"ms"},
		time.Second:        {"s", "sec", "second", "seconds"},
		time.Minute:        {"m", "min", "minute", "minutes"},
		time.Hour:          {"h", "hour", "hours"},
		24 * time.Hour:     {"d", "day", "days"},
		7 * 24 * time.Hour: {"w", "week", "weeks"},
	}
)

// monthsOrMinutes matches the unit M, which means months in many tools.
var monthsOrMinutes = regexp.MustCompile(`\d ?M(\b|\d)`)

// A LongDuration is the value of a flag that takes days and weeks too.
type LongDuration time.Duration

// Set implements pflag.Value.
func (d *LongDuration) Set(text string) error {
	age, ok := parseAge(text)
	if !ok || strings.HasPrefix(text, "-") || monthsOrMinutes.MatchString(text) {
		return errors.New("write a duration such as 36h or 30d")
	}
	*d = LongDuration(age)
	return nil
}

// String implements pflag.Value. It is empty for zero, so that the help shows no default.
func (d *LongDuration) String() string {
	if *d == 0 {
		return ""
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*LongDuration) Type() string { return "duration" }

// parseAge reads "1h30m", "-7d", "now-2h" or "2 days ago".
func parseAge(text string) (time.Duration, bool) {
	text = strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(text, "now-"), "-"), " ago")
	var age float64
	for {
		term := ageTerm.FindStringSubmatch(text)
		if term == nil {
			return 0, false
		}
		count, err := strconv.ParseFloat(term[1], 64)
		unit := ageUnit(term[2])
		if age += count * float64(unit); err != nil || unit == 0 || age >= math.MaxInt64 {
			return 0, false
		}
		if text = text[len(term[0]):]; text == "" {
			return time.Duration(age), true
		}
	}
}

func ageUnit(name string) time.Duration {
	for unit, names := range ageUnits {
		if slices.Contains(names, name) {
			return unit
		}
	}
	return 0
}

// parseDate reads ISO 8601 dates only: in 01/02/2026, either number could be the month.
func parseDate(text string, local *time.Location) (time.Time, bool) {
	for _, clock := range []string{"", "T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"} {
			if at, err := time.ParseInLocation(time.DateOnly+clock+zone, strings.Replace(text, " UTC", "Z", 1), local); err == nil {
				return at, true
			}
		}
	}
	return time.Time{}, false
}
