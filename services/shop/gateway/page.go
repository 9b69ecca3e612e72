package gateway

import (
	"embed"
	"net/http"

	"github.com/stela-db/stela/internal/webui"
	"github.com/stela-db/stela/services/web"
)

// assets are the shop's page, which uses only the public API.
//
//go:embed assets
var assets embed.FS

func serveFile(r *web.Request, name string) error {
	if !webui.Serve(r, assets, name) {
		return web.NewProblem(http.StatusNotFound, "no such file: %.80q", name)
	}
	return nil
}
