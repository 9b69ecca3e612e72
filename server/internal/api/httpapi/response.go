package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
)

func respondJSON(r *httpserver.Request, status int, body []byte) {
	r.HTTP.Response.SetStatusCode(status)
	r.HTTP.Response.Header.SetContentType(contentJSON)
	r.HTTP.Response.SetBodyRaw(append(body, '\n'))
}

func respondValue(r *httpserver.Request, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("%w: write response: %w", errInternal, err)
	}
	respondJSON(r, fasthttp.StatusOK, body)
	return nil
}

func respondWithWarnings(r *httpserver.Request, status int, name string, ignored map[string]string, warnings ...string) error {
	body := struct {
		Name     string   `json:"name"`
		Warnings []string `json:"warnings"`
	}{name, append([]string{}, warnings...)}
	for _, config := range slices.Sorted(maps.Keys(ignored)) {
		body.Warnings = append(body.Warnings, config+": "+ignored[config])
	}
	err := respondValue(r, body)
	r.HTTP.SetStatusCode(status)
	return err
}

func number(n int32) string { return strconv.Itoa(int(n)) }
