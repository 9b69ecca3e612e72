package cloudevents

import (
	"errors"
	"fmt"
	"mime"
	"strings"
)

// Media types of data.
const (
	JSON = "application/json"
	// Structured marks a record whose value is a whole event.
	Structured = "application/cloudevents+json"
)

// The binding for Kafka stores only bytes. These record headers keep what it would lose of an event
// in JSON. A record has them only where it would otherwise be read differently.
const (
	// HeaderTyped lists the attributes that are not strings, separated by commas.
	HeaderTyped = "es-typed"
	// HeaderData has the Form of the data.
	HeaderData = "es-data"
)

// A Form says how an event in JSON carries its data.
type Form string

// The forms of data.
const (
	FormJSON   Form = "json"   // any JSON value in the member data
	FormText   Form = "text"   // a string in the member data
	FormBase64 Form = "base64" // the member data_base64
)

// DefaultForm returns the form of a record's value if the record has no HeaderData.
func DefaultForm(contentType string) Form {
	if contentType == "" || IsJSON(contentType) {
		return FormJSON
	}
	return FormBase64
}

// NeedsHeader reports whether a record needs HeaderData for its value to be read in this form. An
// event whose data is another event always does, or readers would get only the inner one.
func (f Form) NeedsHeader(contentType string) bool {
	return f != DefaultForm(contentType) || MediaType(contentType) == Structured
}

// MediaType returns a content type in lower case and without parameters.
func MediaType(contentType string) string {
	media, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(media))
}

// IsJSON reports whether a content type declares JSON.
func IsJSON(contentType string) bool {
	media := MediaType(contentType)
	return strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}

// IsText reports whether a content type declares text in UTF-8.
func IsText(contentType string) bool {
	media, parameters, _ := mime.ParseMediaType(contentType) // An invalid type is not text.
	charset := strings.ToLower(parameters["charset"])
	return (charset == "" || charset == "utf-8" || charset == "us-ascii") &&
		(strings.HasPrefix(media, "text/") || strings.HasSuffix(media, "/xml") || strings.HasSuffix(media, "+xml"))
}

const (
	// MaxDepth bounds the nesting of arrays and objects in a request, including the batch and the
	// event.
	MaxDepth = 64
	// maxNumberBytes bounds the length of a number.
	maxNumberBytes = 64
)

// ErrTooDeep is the error of CheckLimits for nesting. It takes precedence over a long number.
var ErrTooDeep = errors.New("the body nests deeper")

// CheckLimits returns an error if the JSON in b nests deeper than maxDepth or has a number that is
// too long for a request. It does not check the syntax.
func CheckLimits(b []byte, maxDepth int) error {
	var err error
	depth, number := 0, 0
	for i := 0; i < len(b); i++ {
		c := b[i]
		if c >= '0' && c <= '9' || number > 0 && (c == '.' || c == 'e' || c == 'E' || c == '+' || c == '-') {
			if number++; number > maxNumberBytes && err == nil {
				err = fmt.Errorf("a number at byte %d has more than %d characters", i-number+1, maxNumberBytes)
			}
			continue
		}
		number = 0
		switch c {
		case '"':
			for i++; i < len(b) && b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
		case '[', '{':
			if depth++; depth > maxDepth {
				return fmt.Errorf("%w than %d at byte %d", ErrTooDeep, maxDepth, i)
			}
		case ']', '}':
			depth--
		}
	}
	return err
}
