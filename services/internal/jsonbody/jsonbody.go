// Package jsonbody decodes the requests of the shop and of the framework's own routes.
package jsonbody

import (
	"bytes"
	"net/http"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/strictjson"
	"github.com/stela-db/stela/services/web"
)

// Decode is r.DecodeJSON, and also rejects a misspelled member. DecodeJSON itself does not, because in
// another program's API two similar names may well be unrelated.
func Decode(r *web.Request, into any) error {
	if err := r.DecodeJSON(into); err != nil {
		return err
	}
	if err := strictjson.CheckSpelling(bytes.TrimPrefix(r.Body(), []byte(charset.ByteOrderMark)), into); err != nil {
		return web.NewProblem(http.StatusBadRequest, "body: %v", err)
	}
	return nil
}
