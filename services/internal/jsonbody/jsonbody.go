// Package jsonbody decodes the requests of the shop and of the framework's own routes.
package jsonbody

import (
	"net/http"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/services/web"
)

// Decode is r.DecodeJSON, and also rejects a misspelled member. DecodeJSON itself does not, because in
// another program's API two similar names may well be unrelated.
func Decode(r *web.Request, into any) error {
	if err := r.DecodeJSON(into); err != nil {
		return err
	}
	text, _ := charset.Decode(r.Body()) // DecodeJSON has checked the encoding.
	if err := charset.CheckSpelling(text, into); err != nil {
		return web.NewProblem(http.StatusBadRequest, "body: %v", err)
	}
	return nil
}
