package parse

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The patterns match upper-case text.
var (
	weekday = regexp.MustCompile(`^(MON|TUE|WED|THU|FRI|SAT|SUN)[A-Z]*,? `)
	// yearLast matches the output of date and git, such as NOV 22 10:00:00 UTC 2026.
	yearLast = regexp.MustCompile(`^([A-Z]+ \d\d?|\d\d? [A-Z]+) (\d\d?:.*) (\d{4})\b`)
	// zoneComment matches the name that Go, Java and JavaScript print after a zone's offset.
	zoneComment = regexp.MustCompile(`(\dZ|[-+]\d\d:?\d\d)(?: [A-Z]{3,5}|\[[^]]+\]| \([^)]+\))$`)
	dateParts   = regexp.MustCompile(`^(\d{4}[-/.]\d\d?[-/.]\d\d?|\d{8}|\d\d?[-/ ][A-Z]+[-/ ]\d{4}|[A-Z]+ \d\d?,? \d{4})` +
		`(?:(?:[T_:]|,? )(\d[\d:.,]*(?: ?[AP]M\b)?))? ?(.*)$`)
	dayOrMonthFirst = regexp.MustCompile(`^\d\d?[-/.]\d\d?[-/.]\d\d`)
	clockOnly       = regexp.MustCompile(`^\d\d?:\d\d`)
	zoneName        = regexp.MustCompile(`^[A-Z][A-Z_/]+$`)

	dateSeparators = strings.NewReplacer("-", " ", "/", " ", ".", " ", ",", "")
)

// date reads a date with an optional time of day and zone.
func date(text string, local *time.Location) (time.Time, error) {
	text = weekday.ReplaceAllString(strings.ToUpper(text), "")
	text = zoneComment.ReplaceAllString(yearLast.ReplaceAllString(text, "$1 $3 $2"), "$1")
	parts := dateParts.FindStringSubmatch(text)
	switch {
	case dayOrMonthFirst.MatchString(text):
		return time.Time{}, errors.New("the order of day and month differs between countries, so begin with the year, as in 2026-11-22")
	case clockOnly.MatchString(text):
		return time.Time{}, errors.New("add the day, as in 'today 10:00' or '2026-11-22 10:00'")
	// In 2026-11-22-10 and 20261122-1000, the end is more likely an hour than a zone.
	case parts == nil || parts[2] == "" && strings.HasPrefix(parts[3], "-"):
		return time.Time{}, errNoTime
	}
	d, ok := firstLayout(dateSeparators.Replace(parts[1]), "2006 1 2", "20060102", "2 Jan 2006", "2 January 2006", "Jan 2 2006", "January 2 2006")
	if !ok {
		return time.Time{}, errors.New("the calendar has no such day, so check the year, month and day")
	}
	c, ok := firstLayout(strings.ReplaceAll(parts[2], " ", ""), "", "15:04:05", "15:04", "150405", "1504", "15", "3:04:05PM", "3:04PM", "3PM")
	if !ok {
		return time.Time{}, errors.New("write the time of day as 00:00:00 to 23:59:59")
	}
	in := func(zone *time.Location) time.Time {
		return time.Date(d.Year(), d.Month(), d.Day(), c.Hour(), c.Minute(), c.Second(), c.Nanosecond(), zone)
	}
	switch zone, isOffset := Zone(parts[3]); {
	case isOffset:
		return in(zone), nil
	case parts[2] == "" && parts[3] == "":
		return in(local), nil
	case parts[3] != "" && !zoneName.MatchString(parts[3]):
		return time.Time{}, errNoTime
	}
	return localTime(in(time.UTC), local, parts[3])
}

// Zone reads "Z", "UTC" or an offset such as "+01:00".
func Zone(text string) (*time.Location, bool) {
	if text == "UTC" || text == "GMT" {
		return time.UTC, true
	}
	at, ok := firstLayout(strings.TrimPrefix(strings.TrimPrefix(text, "UTC"), "GMT"), "Z07:00", "Z0700", "Z07")
	_, offset := at.Zone()
	return time.FixedZone("", offset), ok
}

// localTime returns the one instant at which local clocks show what wall shows in UTC. An abbreviation
// is accepted only if it is the local one, since IST and CST each name three zones.
func localTime(wall time.Time, local *time.Location, abbreviation string) (time.Time, error) {
	var found []time.Time
	for _, nearby := range []time.Duration{-day, day} {
		name, offset := wall.Add(nearby).In(local).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(local)
		if _, actual := at.Zone(); actual == offset && (abbreviation == "" || abbreviation == name) {
			found = append(found, at)
		}
	}
	switch {
	case len(found) == 0 && abbreviation != "":
		return time.Time{}, fmt.Errorf("%s is not the local zone, so write UTC or an offset such as +01:00", abbreviation)
	case len(found) == 0:
		return time.Time{}, errors.New("local clocks skip it when they go forward, so add UTC or an offset such as +01:00")
	case !found[0].Equal(found[len(found)-1]):
		return time.Time{}, fmt.Errorf("local clocks show it twice when they go back, so add %s or %s", found[0].Format("-07:00"), found[1].Format("-07:00"))
	}
	return found[0], nil
}

func firstLayout(text string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}
