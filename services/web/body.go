package web

import (
	"net/http"
	"strings"

	"github.com/stela-db/stela/internal/charset"
)

// DecodeJSON reads the request's body into a value. The body is UTF-8, or UTF-16 or UTF-32 with a
// byte-order mark. The error is a *Problem that names the cause.
func (r *Request) DecodeJSON(into any) error {
	if encoding := r.Header("Content-Encoding"); encoding != "" && !strings.EqualFold(encoding, "identity") {
		return NewProblem(http.StatusBadRequest, "header Content-Encoding is %.20q: send the body uncompressed", encoding)
	}
	if err := charset.UnmarshalJSON(r.Body(), into); err != nil {
		return NewProblem(http.StatusBadRequest, "body: %v", err)
	}
	return nil
}
