package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/log/record"
)

// parseQuery parses a query that may have each of the allowed parameters once, and no others.
func parseQuery(query []byte, allowed ...string) (map[string]string, error) {
	values, err := url.ParseQuery(string(query))
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	if err := checkParameters(values, allowed); err != nil {
		return nil, err
	}
	parameters := make(map[string]string, len(values))
	for name, all := range values {
		parameters[name] = all[0]
	}
	return parameters, nil
}

// parseFilterQuery is like parseQuery, for reads of events, which may name several types and tags.
func parseFilterQuery(r *httpserver.Request, allowed ...string) (url.Values, error) {
	query, err := url.ParseQuery(string(r.HTTP.URI().QueryString()))
	switch {
	case err != nil:
		return nil, fmt.Errorf("query: %w", err)
	case slices.Contains(query["type"], ""):
		return nil, errors.New("type is empty; name an event type, or leave the parameter out")
	}
	return query, checkParameters(query, allowed)
}

// checkParameters rejects parameters that are not allowed, and repetitions of any but type and tag.
func checkParameters(values url.Values, allowed []string) error {
	for name, all := range values {
		switch {
		case len(allowed) == 0:
			return fmt.Errorf("query parameter %q: there are none here", name)
		case !slices.Contains(allowed, name):
			return fmt.Errorf("query parameter %q: there are only %s", name, strings.Join(allowed, ", "))
		case len(all) > 1 && name != "type" && name != "tag":
			return fmt.Errorf("query parameter %s is given %d times", name, len(all))
		}
	}
	return nil
}

// parseLimit parses the parameter limit.
func parseLimit(text string, most int) (int, error) {
	limit, err := parseNumber(map[string]string{"limit": text}, "limit", 0, 1, int64(most))
	return int(limit), err
}

// parseTime parses a time, which is in UTC unless it has a zone.
func parseTime(text string) (time.Time, error) {
	return parse.Time(parse.RestorePlus(text), time.Now().UTC())
}

// parseLocalTime reads a parameter with parse.Time or parse.PastTime. A time without a zone is in that
// of the parameter zone, with which the console passes on what its user has typed.
func parseLocalTime(query map[string]string, name string, read func(string, time.Time) (time.Time, error)) (time.Time, error) {
	zone, ok := parse.Zone(strings.Replace(cmp.Or(query["zone"], "UTC"), " ", "+", 1))
	if !ok {
		return time.Time{}, fmt.Errorf("zone %q: write an offset such as +01:00", truncate(query["zone"]))
	}
	return read(parse.RestorePlus(query[name]), time.Now().In(zone))
}

// parseWait parses the parameter wait, which is a number of seconds or a duration.
func parseWait(query map[string]string) (time.Duration, error) {
	text, given := query["wait"]
	if !given {
		return 0, nil
	}
	wait, err := parse.Seconds(text)
	if err != nil || wait < 0 || wait > maxWaitSeconds*time.Second {
		return 0, fmt.Errorf("wait %q: wanted 0 to %d seconds, as in 5 or 500ms", truncate(text), maxWaitSeconds)
	}
	return wait, nil
}

// parseNumber parses a parameter that must lie between two numbers. If it is missing, the result is fallback.
func parseNumber(query map[string]string, name string, fallback, least, most int64) (int64, error) {
	text, given := query[name]
	if !given {
		return fallback, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("%s %q: wanted %d to %d", name, truncate(text), least, most)
	}
	return n, nil
}

// isBackward parses the parameter direction.
func isBackward(direction string) (bool, error) {
	if direction != "" && direction != "forward" && direction != "backward" {
		return false, fmt.Errorf("direction %q: wanted forward or backward", truncate(direction))
	}
	return direction == "backward", nil
}

func noQuery(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	return nil
}

// parsePlace parses the parameters partition and offset, which default to 0.
func parsePlace(values map[string]string) (int32, record.Offset, error) {
	partition, badPartition := parseNumber(values, "partition", 0, 0, math.MaxInt32)
	offset, badOffset := parseNumber(values, "offset", 0, 0, math.MaxInt64>>1)
	return int32(partition), record.Offset(offset), cmp.Or(badPartition, badOffset)
}

// parseVersion parses a version, which consists of digits only.
func parseVersion(text string) (int64, error) {
	version, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, fmt.Errorf("%q is not a number from 0", truncate(text))
	}
	return int64(version), nil
}
