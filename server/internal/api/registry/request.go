package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// latest stands for the newest version of a subject.
	latest          = -1
	maxSubjectBytes = 1000
)

// A Request is a request for one of the Routes. Parameters and fields that are not known are ignored, because
// clients send those of many releases of Confluent's registry.
type Request struct {
	Context  context.Context
	Variable func(name string) string // of the route's path
	Query    url.Values
	Body     []byte
	Caller   Caller
	User     string // whose share of the turns at parsing the request takes
	Client   string // its library and version, such as "go/2.15.1"

	endTurn  func() // nil unless the request has a turn at parsing
	isWriter bool   // The request holds Registry.writing.
}

// flag also accepts "True", which Python and .NET send.
func (q *Request) flag(name string) bool { return strings.EqualFold(q.Query.Get(name), "true") }

// subject returns the subject of the path, which is empty for the global settings.
func (q *Request) subject() string { return q.Variable("subject") }

// checkSubject returns an error unless a subject may be created.
func checkSubject(subject string) error {
	switch {
	case strings.HasPrefix(subject, ":."):
		return errorf(codeInvalidSubject, "subject %.200q names a context, and this registry has none; leave out the prefix", subject)
	case len(subject) > maxSubjectBytes || !utf8.ValidString(subject) || strings.ContainsFunc(subject, unicode.IsControl):
		return errorf(codeInvalidSubject, "a subject may have up to %d bytes of UTF-8, and no control characters", maxSubjectBytes)
	}
	return nil
}

// version returns the version of the path.
func (q *Request) version() (int32, error) {
	text := q.Variable("version")
	number, err := strconv.ParseInt(text, 10, 32)
	switch {
	case strings.EqualFold(text, "latest"):
		return latest, nil
	case err != nil || number <= 0 && number != latest:
		return 0, errorf(codeInvalidVersion, "The specified version %.40q is not a valid version id; use a number from 1, or latest", text)
	}
	return int32(number), nil
}

// visible returns those of some versions that the parameters deleted and deletedOnly ask for.
func (q *Request) visible(versions []*version) []*version {
	only, also := q.flag("deletedOnly"), q.flag("deleted")
	return filter(versions, func(v *version) bool { return v.deleted == only || also && !only })
}

func (q *Request) decode(into any) error {
	if err := json.Unmarshal(q.Body, into); err != nil {
		return errorf(http.StatusBadRequest, "the body is not the JSON object that this route takes: %v", err)
	}
	return nil
}

// page returns the part of a list that the parameters offset and limit ask for. A limit below 1 means all.
func page[T any](q *Request, list []T) ([]T, error) {
	bounds := map[string]int{"offset": 0, "limit": -1}
	for name := range bounds {
		if text := q.Query.Get(name); text != "" {
			number, err := strconv.Atoi(text)
			if err != nil {
				return nil, errorf(http.StatusBadRequest, "%s %.40q is not a number", name, text)
			}
			bounds[name] = number
		}
	}
	list = list[min(max(bounds["offset"], 0), len(list)):]
	if limit := bounds["limit"]; limit > 0 {
		list = list[:min(limit, len(list))]
	}
	return append([]T{}, list...), nil // JSON's null would be no list.
}

// listOf returns a page of the sorted, distinct values of some versions.
func listOf[T string | int32](q *Request, versions []*version, value func(*version) T) (any, error) {
	values := make([]T, len(versions))
	for i, v := range versions {
		values[i] = value(v)
	}
	slices.Sort(values)
	return page(q, slices.Compact(values))
}

func subjectOf(v *version) string { return v.subject }
func numberOf(v *version) int32   { return v.number }
func idOf(v *version) int32       { return v.id }

func (v *version) String() string {
	return fmt.Sprintf("version %d of subject %.200q", v.number, v.subject)
}
