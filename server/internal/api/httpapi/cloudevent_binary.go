package httpapi

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// attributePrefix is the prefix of attributes in headers (binary mode of the CloudEvents binding for HTTP),
// as fasthttp normalizes it.
const attributePrefix = "Ce-"

// contentCloud is the prefix of the media types of the other modes.
const contentCloud = "application/cloudevents"

// isBinary reports whether the request has one event with its attributes in headers and its data in the body. Events
// in structured mode and batches may have the same headers, so the content type decides. No content type is required
// for binary mode, because a browser sends a preflight request before it sends such headers to another origin (see
// isSingleEvent).
func isBinary(header *fasthttp.RequestHeader) bool {
	if content := header.ContentType(); len(content) >= len(contentCloud) && strings.EqualFold(string(content[:len(contentCloud)]), contentCloud) {
		return false
	}
	return len(header.Peek(attributePrefix+"Specversion")) > 0 || len(header.Peek(attributePrefix+"Id")) > 0
}

// parseBinary parses the event of a request in binary mode.
func parseBinary(header *fasthttp.RequestHeader, body []byte) ([]eventstore.Event, error) {
	var sent sentEvent
	for key, value := range header.All() {
		name, ok := strings.CutPrefix(string(key), attributePrefix)
		if !ok {
			continue
		}
		name = strings.ToLower(name)
		if name == "data" {
			return nil, errors.New("header ce-data: the data is the body")
		}
		if name == "datacontenttype" {
			return nil, errors.New("header ce-datacontenttype: the type of the data is the header content-type")
		}
		text, err := url.PathUnescape(unquoteHeader(string(value))) // the binding percent-encodes characters that headers cannot have
		if err != nil {
			return nil, fmt.Errorf("header ce-%s: %w", truncate(name), err)
		}
		if err := sent.add(attribute{name: name, text: text}); err != nil {
			return nil, err
		}
	}
	content := string(header.ContentType())
	if content != "" {
		sent.attributes = append(sent.attributes, attribute{name: "datacontenttype", text: content})
	}
	if len(body) > 0 {
		sent.value, sent.form = slices.Clone(body), cloudevents.FormBase64
		switch {
		case cloudevents.IsJSON(content):
			if err := checkJSON(body); err != nil {
				return nil, err
			}
			sent.form = cloudevents.FormJSON
		case cloudevents.IsText(content) && utf8.Valid(body):
			sent.form = cloudevents.FormText
		}
	}
	e, err := sent.build()
	if err != nil {
		return nil, err
	}
	return []eventstore.Event{e}, nil
}

// unquoteHeader returns the content of a quoted string (RFC 9110, 5.6.4), which earlier versions of the
// binding allowed, and any other value unchanged.
func unquoteHeader(value string) string {
	if len(value) < 2 || value[0] != '"' || value[len(value)-1] != '"' {
		return value
	}
	var b strings.Builder
	for i := 1; i < len(value)-1; i++ {
		if value[i] == '\\' && i+1 < len(value)-1 {
			i++
		}
		b.WriteByte(value[i])
	}
	return b.String()
}
