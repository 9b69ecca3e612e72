package parse

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ClockSkew is how far a time from another machine may be ahead of this machine's clock.
const ClockSkew = time.Minute

var (
	errNoTime = errors.New("write it like 2026-11-22, 2026-11-22T10:00:00Z, 15m, 7d, or as a Unix time")

	unixTime  = regexp.MustCompile(`^([1-9]\d{9})(?:((?:\d{3}){1,3})|\.(\d{1,9}))?$`)
	relative  = regexp.MustCompile(`(?i)^(?:(?:in |now ?\+ ?)(.*)|(?:now ?- ?|-)?(.*?)(?: ago)?)$`)
	namedDays = map[string]int{"yesterday": -1, "today": 0, "tomorrow": 1}
	lostPlus  = regexp.MustCompile(`^(\d{4}-\d\d-\d\d[Tt ]\d\d:[\d:.]+) +(\d\d(?::?\d\d)?)$`)
)

// Time reads a point in time. A date or time without a zone is in the zone of now. A duration is an age
// and counts back from now, with or without a minus sign, but "in 10m" and "now+10m" count forward.
func Time(text string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil { // An upload has one in every record.
		return at, nil
	}
	at, err := time.Time{}, errNoTime
	if len(text) <= maxBytes {
		at, err = anyTime(strings.Join(strings.Fields(text), " "), now)
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("%.40q is not a time; %w", text, err)
	}
	return at, nil
}

// PastTime is Time for a point in a history, where a future time would silently stand for the end.
func PastTime(text string, now time.Time) (time.Time, error) {
	at, err := Time(text, now)
	if err == nil && at.After(now.Add(ClockSkew)) {
		return time.Time{}, fmt.Errorf("%.40s is in the future (%s); give a past time", text, at.Format(time.RFC3339))
	}
	return at, err
}

// FutureTime is Time for something that is yet to happen.
func FutureTime(text string, now time.Time) (time.Time, error) {
	at, err := Time(text, now)
	if err == nil && !at.After(now) {
		return time.Time{}, fmt.Errorf("%.40q is not a future time; write it like %s or 'in 10m'", text, now.Add(time.Hour).UTC().Format(time.RFC3339))
	}
	return at, err
}

// RestorePlus repairs a time from a URL's query, where the plus sign of a zone becomes a space unless
// the client encodes it.
func RestorePlus(text string) string {
	if !strings.Contains(text, " ") {
		return text
	}
	return lostPlus.ReplaceAllString(text, "$1+$2")
}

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

// anyTime reads a text whose words are separated by single spaces.
func anyTime(text string, now time.Time) (time.Time, error) {
	first, clock, _ := strings.Cut(text, " ")
	if days, ok := namedDays[strings.ToLower(first)]; ok {
		return date(strings.TrimSpace(now.AddDate(0, 0, days).Format(time.DateOnly)+" "+clock), now.Location())
	}
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	if plainNumber.MatchString(strings.TrimPrefix(text, "@")) {
		return numericTime(text, now)
	}
	parts := relative.FindStringSubmatch(text) // It matches any line.
	switch distance, err := sumTerms(parts[1] + parts[2]); {
	case errors.Is(err, errNoDuration):
		return date(text, now.Location())
	case parts[1] != "":
		return now.Add(distance), err
	default:
		return now.Add(-distance), err
	}
}

// numericTime reads a Unix time, unless the digits may as well be a date without separators.
func numericTime(text string, now time.Time) (time.Time, error) {
	at, isUnix := UnixTime(strings.TrimPrefix(text, "@"))
	// A script that passes its clock must keep working when the clock's digits happen to spell a date.
	if !isUnix || at.After(now.AddDate(1, 0, 0)) {
		for _, layout := range []string{"20060102", "2006010215", "0601021504", "200601021504", "20060102150405"} {
			if spelled, err := time.Parse(layout, text); err == nil && len(text) == len(layout) && text[0] == '2' && spelled.Year() < 2100 {
				return at, fmt.Errorf("the digits could be a date or a number, so write %s, or @ before a Unix time", spelled.Format("2006-01-02T15:04:05"))
			}
		}
	}
	if !isUnix {
		return at, errors.New("a Unix time has 10, 13, 16 or 19 digits, and an age needs a unit, as in 15m")
	}
	return at, nil
}
