package browse

import (
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/stela-db/stela/internal/parse"
)

// A fieldValue is what a search compares a field with.
type fieldValue struct {
	written  string
	meant    string // without the spaces and quotes around it
	isString bool   // It is in the quotes of JSON, so it equals no number.
	number   string // canonicalNumber of meant
	at       time.Time
	isTime   bool
}

func parseFieldValue(text string) *fieldValue {
	trimmed := strings.TrimSpace(text)
	v := &fieldValue{written: text, meant: unquote(trimmed), isString: strings.HasPrefix(trimmed, `"`)}
	v.number = canonicalNumber(v.meant)
	v.at, v.isTime = timeOf(parse.RestorePlus(v.meant))
	return v
}

// quoted includes the quotes that phones and word processors substitute.
var quoted = regexp.MustCompile("^(?:'([^']*)'|\"([^\"]*)\"|`([^`]*)`|‘([^’]*)’|“([^”]*)”)$")

func unquote(text string) string {
	var inner string
	if strings.HasPrefix(text, `"`) && json.Unmarshal([]byte(text), &inner) == nil {
		return inner
	}
	return quoted.ReplaceAllString(text, "$1$2$3$4$5")
}

func (v *fieldValue) equals(node gjson.Result) bool {
	switch {
	case node.Type == gjson.String:
		if v.isTime {
			if at, ok := timeOf(node.Str); ok {
				return at.Equal(v.at)
			}
		}
		return node.Str == v.meant || node.Str == v.written
	case v.isString:
		return false
	case node.Type == gjson.Number && v.number != "":
		return canonicalNumber(node.Raw) == v.number
	case node.Type == gjson.JSON:
		return node.Raw == v.meant
	}
	return strings.EqualFold(node.Raw, v.meant)
}

var timeLayouts = []string{
	time.RFC3339, "2006-01-02T15:04:05", time.TimeOnly, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00", "2006-01-02T15:04",
}

// timeOf reads a timestamp or a time of day, with any number of decimals. Without a zone, it is in UTC.
func timeOf(text string) (time.Time, bool) {
	const maxTimeBytes = 40
	if len(text) > maxTimeBytes || !strings.Contains(text, ":") {
		return time.Time{}, false
	}
	text = strings.ToUpper(strings.Replace(text, " ", "T", 1))
	for _, layout := range timeLayouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// canonicalNumber returns one text for all spellings of a number, without rounding, or "" for other texts.
func canonicalNumber(text string) string {
	mantissa, power, hasPower := strings.Cut(strings.ToLower(text), "e")
	exponent, err := strconv.ParseInt(power, 10, 32)
	unsigned := strings.TrimPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(unsigned, ".")
	digits := whole + fraction
	if hasPower && err != nil || digits == "" || strings.Trim(digits, "0123456789") != "" {
		return ""
	}
	if digits = strings.TrimRight(digits, "0"); digits == "" {
		return "0"
	}
	sign := mantissa[:len(mantissa)-len(unsigned)]
	return sign + strings.TrimLeft(digits, "0") + "e" + strconv.Itoa(int(exponent)+len(whole)-len(digits))
}
