package web

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/strictjson"
)

// DecodeJSON reads the request's body into a value. The body is UTF-8, with or without a
// byte-order mark. The error is a *Problem that names the cause.
func (r *Request) DecodeJSON(into any) error {
	if encoding := r.Header("Content-Encoding"); encoding != "" && !strings.EqualFold(encoding, "identity") {
		return NewProblem(http.StatusBadRequest, "header Content-Encoding is %.20q: send the body uncompressed", encoding)
	}
	if err := strictjson.Unmarshal(bytes.TrimPrefix(r.Body(), []byte(charset.ByteOrderMark)), into); err != nil {
		return NewProblem(http.StatusBadRequest, "body: %v", err)
	}
	return nil
}
