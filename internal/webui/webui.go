// Package webui serves the files of the console and of the shop's page, and has the style sheet and
// the modules that both use.
//
// The pages are plain ES modules that the browser loads as they are. They put all data into the page
// as text nodes. The Content-Security-Policy enforces that: it allows no inline script or style, and
// Trusted Types makes every assignment of markup fail.
package webui

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
)

//go:embed assets
var shared embed.FS

const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// An Exchange is a request and its response.
type Exchange interface {
	Header(name string) string
	SetHeader(name, value string)
	Bytes(status int, contentType string, body []byte)
}

// Protect sets the headers that keep browsers from running, framing or sharing a response.
func Protect(x Exchange) {
	x.SetHeader("Content-Security-Policy", policy)
	x.SetHeader("X-Content-Type-Options", "nosniff")
	x.SetHeader("Referrer-Policy", "same-origin")
	x.SetHeader("Cross-Origin-Resource-Policy", "same-origin")
}

// Serve responds with a file of the directory "assets", from own or else from this package. It
// reports whether there is such a file.
func Serve(x Exchange, own fs.FS, name string) bool {
	body, err := fs.ReadFile(own, "assets/"+name)
	if err != nil {
		body, err = shared.ReadFile("assets/" + name)
	}
	contentType := contentTypes[path.Ext(name)]
	if err != nil || contentType == "" {
		return false
	}
	// Browsers ask each time whether a file has changed, so that an upgrade never mixes two releases.
	tag := fmt.Sprintf(`"%.8x"`, sha256.Sum256(body))
	Protect(x)
	x.SetHeader("Cache-Control", "no-cache")
	x.SetHeader("ETag", tag)
	if x.Header("If-None-Match") == tag {
		x.Bytes(http.StatusNotModified, contentType, nil)
	} else {
		x.Bytes(http.StatusOK, contentType, body)
	}
	return true
}
