// Package cloudevents has the rules of CloudEvents 1.0 that the server and the Go client share, so
// that an event is checked and stored in the same way over HTTP and over the Kafka API.
package cloudevents

import (
	"errors"
	"fmt"
	"mime"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The limits of an event that is appended over HTTP.
const (
	MaxAttributes = 64
	MaxNameBytes  = 64
	MaxValueBytes = 4 << 10
)

// OriginalTime is the extension attribute in which a reader finds a stored time that is invalid.
const OriginalTime = "originaltime"

// IsName reports whether an attribute may have this name.
func IsName(name string) bool {
	return name != "" && len(name) <= MaxNameBytes && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
}

// IsCore reports whether the specification defines the attribute. All of these are strings in JSON.
func IsCore(name string) bool {
	switch name {
	case "specversion", "id", "type", "source", "subject", "time", "datacontenttype", "dataschema":
		return true
	}
	return false
}

// IsLiteral reports whether text is a Boolean or an Integer of the specification, in JSON.
func IsLiteral(text string) bool {
	n, err := strconv.ParseInt(text, 10, 32)
	return text == "true" || text == "false" || err == nil && strconv.FormatInt(n, 10) == text
}

// CheckValue returns an error if the specification does not allow the value for the attribute. A
// source need not be a URI reference, because programs use names such as "order service".
func CheckValue(name, value string) error {
	if err := checkValue(name, value); err != nil {
		return fmt.Errorf("attribute %s %.100q %w", name, value, err)
	}
	return nil
}

func checkValue(name, value string) error {
	if !utf8.ValidString(value) {
		return errors.New("is not valid utf-8")
	}
	for _, r := range value {
		if unicode.IsControl(r) || r >= 0xfdd0 && r <= 0xfdef || r&0xfffe == 0xfffe {
			return fmt.Errorf("contains %U: remove control characters and noncharacters", r)
		}
	}
	if value == "" && IsCore(name) {
		return errors.New("is empty: give it a value or leave it out")
	}
	switch name {
	case "time":
		if _, ok := ParseTime(value); !ok {
			return errors.New("is not a time of rfc 3339, such as 2026-01-31T10:00:00Z")
		}
	case "dataschema":
		if !isAbsoluteURI(value) {
			return errors.New("is not an absolute uri, such as https://example.com/order.json")
		}
	case "datacontenttype":
		if !isMediaType(value) {
			return errors.New("is not a media type, such as text/plain")
		}
	}
	return nil
}

// isAbsoluteURI reports whether text is an absolute URI. Letters outside ASCII are allowed, as in
// an IRI.
func isAbsoluteURI(text string) bool {
	if strings.ContainsAny(text, " \"<>\\^`{|}") {
		return false
	}
	if _, err := url.PathUnescape(text); err != nil {
		return false
	}
	// The escapes are valid, but url.Parse would reject most of them in a host.
	parsed, err := url.Parse(strings.ReplaceAll(text, "%", "_"))
	return err == nil && parsed.IsAbs()
}

func isMediaType(text string) bool {
	if text == JSON {
		return true
	}
	media, _, err := mime.ParseMediaType(text)
	return err == nil && strings.Contains(media, "/")
}

// timeSyntax is the grammar of RFC 3339, from which time.Parse deviates in both directions.
var timeSyntax = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]([01]\d|2[0-3]):[0-5]\d)$`)

// ParseTime parses a time of RFC 3339. A leap second becomes the second that follows it.
func ParseTime(text string) (time.Time, bool) {
	// Every event that is read or appended has a time, usually in UTC. In that form, time.Parse is
	// too lenient only about an hour of one digit and a decimal comma.
	if len(text) >= 20 && text[len(text)-1] == 'Z' && text[13] == ':' && text[19] != ',' {
		if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
			return at, true
		}
	}
	if !timeSyntax.MatchString(text) {
		return time.Time{}, false
	}
	text = strings.ToUpper(text)
	if text[17:19] != "60" {
		at, err := time.Parse(time.RFC3339Nano, text)
		return at, err == nil
	}
	at, err := time.Parse(time.RFC3339Nano, text[:17]+"59"+text[19:])
	return at.Add(time.Second), err == nil && at.UTC().Hour() == 23 && at.UTC().Minute() == 59
}

// FormatTime formats a time in UTC, or in its own zone if the year in UTC does not have four
// digits. It returns false if RFC 3339 cannot express the time.
func FormatTime(at time.Time) (string, bool) {
	for _, t := range [...]time.Time{at.UTC(), at} {
		if year := t.Year(); year >= 0 && year <= 9999 {
			return t.Format(time.RFC3339Nano), true
		}
	}
	return "", false
}
