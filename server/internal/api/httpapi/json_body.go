package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/strictjson"
)

// decodeBody reads a request whose body is one JSON object and that has no query. example shows the
// client what to send instead. Any media type will do, because curl's default is that of forms.
func decodeBody(r *httpserver.Request, into any, example string) error {
	if err := noQuery(r); err != nil {
		return err
	}
	body, err := bodyOf(r)
	if err != nil {
		return err
	}
	if err := decodeStrictly(bytes.TrimPrefix(body, []byte(charset.ByteOrderMark)), into); err != nil {
		return badRequest("%v; send JSON such as %s", err, example)
	}
	return nil
}

// maxListBytes bounds the lists and maps of a decoded value. The longest real one, with the offsets
// of 10,000 partitions, takes 600 kB.
const maxListBytes = 1 << 20

// decodeStrictly decodes one JSON value. It rejects unknown and repeated members, and what would lose characters.
func decodeStrictly(text []byte, into any) error {
	if err := cmp.Or(strictjson.CheckCharacters(text), strictjson.CheckMembersWithin(text, into, maxListBytes)); err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(into)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s cannot be this %s", cmp.Or(strings.ToLower(strings.TrimPrefix(wrong.Field, "topicChange.")), "the value"), truncate(wrong.Value))
	}
	switch {
	case errors.Is(err, io.EOF):
		return errors.New("the body is empty")
	case err != nil:
		return errors.New(truncate(strings.TrimPrefix(err.Error(), "json: ")))
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errors.New("text follows the JSON value")
	}
	return nil
}

// A jsonText is a string, null, or any other JSON value as its text. Clients may thus write
// 3600000 for a config.
type jsonText struct {
	bytes []byte // nil for null
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *jsonText) UnmarshalJSON(value []byte) error {
	switch value[0] {
	case 'n':
		t.bytes = nil
	case '"':
		var text string
		if err := json.Unmarshal(value, &text); err != nil {
			return err
		}
		t.bytes = append([]byte{}, text...)
	default:
		t.bytes = bytes.Clone(value)
	}
	return nil
}

func (t jsonText) pointer() *string {
	if t.bytes == nil {
		return nil
	}
	return new(string(t.bytes))
}

// bodyOf returns the request's body, which must not be compressed.
func bodyOf(r *httpserver.Request) ([]byte, error) {
	for _, encoding := range r.HTTP.Request.Header.PeekAll("Content-Encoding") {
		if len(encoding) > 0 && !strings.EqualFold(string(encoding), "identity") {
			return nil, newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
				"content-encoding %q: send the body as it is", truncate(string(encoding)))
		}
	}
	return r.Body()
}
