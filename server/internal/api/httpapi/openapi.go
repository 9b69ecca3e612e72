package httpapi

import (
	_ "embed" // for openAPISpec

	"github.com/stela-db/stela/internal/httpserver"
)

//go:embed openapi.yaml
var openAPISpec []byte

// serveOpenAPI serves the specification of these routes.
func serveOpenAPI(r *httpserver.Request) error {
	r.HTTP.Response.Header.SetContentType("application/yaml")
	r.HTTP.Response.SetBodyRaw(openAPISpec)
	return nil
}
