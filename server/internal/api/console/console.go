// Package console is a node's web console: the pages in assets, and their login.
//
// The console has no operations of its own. It serves the routes of the HTTP API a second time below
// /console, where a session cookie stands for the Authorization header. Every request therefore
// passes the API's checks of credentials, ACLs and quotas, and a revocation applies to an open page
// as it does to any client. The cookie is not valid for the API's own paths.
package console

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/webui"
)

// Path is where the console is served.
const Path = "/console"

// selfRoute is the route of the API that says who a client is.
const selfRoute = "/v1/access/self"

// backupRoute is left out. No page uses it, and a console must not hand out all data with the
// users' credentials, least of all a read-only one.
const backupRoute = "/v1/backup"

// tierRoute is left out because it downloads the whole tier.
const tierRoute = "/v1/tier/verification"

// registryRoutes starts the paths of the schema registry, which the pages only read.
const registryRoutes = "/schema-registry/"

//go:embed assets
var assets embed.FS

// A Console serves the pages of one node.
type Console struct {
	readOnly bool
	sessions sessions
}

// New returns a console. A read-only one rejects every request that would change something.
func New(readOnly bool) *Console { return &Console{readOnly: readOnly} }

// Mount adds the console to a server that has the routes of the API.
func (c *Console) Mount(server *httpserver.Server, registered *metrics.HTTP) {
	own := registered.Route("console")
	serve := func(method, path string, handler httpserver.Handler) {
		server.Handle(httpserver.Route{Method: method, Path: path, Handler: handler, Metrics: own})
	}
	for _, route := range server.Routes() {
		isOffered := strings.HasPrefix(route.Path, "/v1/") || strings.HasPrefix(route.Path, registryRoutes) && route.Method == http.MethodGet
		if route.Handler == nil || !isOffered || route.Path == backupRoute || route.Path == tierRoute {
			continue
		}
		if route.Path == selfRoute {
			serve(http.MethodPost, Path+"/session", c.logIn(route.Handler))
		}
		route.Path, route.Handler = Path+strings.ReplaceAll(route.Path, "/{", "/~{"), c.withSession(route.Handler)
		server.Handle(route)
	}
	serve(http.MethodDelete, Path+"/session", c.logOut)
	serve(http.MethodGet, Path+"/assets/{file}", func(r *httpserver.Request) error { return serveFile(r, r.Variable("file")) })
	// All views are one page, which reads the view from its URL.
	serve(http.MethodGet, Path+"/{view}", func(r *httpserver.Request) error { return serveFile(r, "index.html") })
	serve(http.MethodGet, Path, func(r *httpserver.Request) error { return serveFile(fromParent{r}, "index.html") })
	serve(http.MethodGet, "/", func(r *httpserver.Request) error {
		r.SetHeader("Location", "."+Path)
		r.Bytes(http.StatusFound, "text/plain", []byte("The console is at "+Path+", and the API is described at /openapi.yaml.\n"))
		return nil
	})
}

// The page's links are relative, so that a proxy can serve it below any path. A fromParent is a
// request for Path without a final slash, where such links start one directory higher.
type fromParent struct{ *httpserver.Request }

func (r fromParent) Bytes(status int, contentType string, page []byte) {
	r.Request.Bytes(status, contentType, bytes.ReplaceAll(page, []byte(`"assets/`), []byte(`".`+Path+`/assets/`)))
}

func serveFile(r webui.Exchange, name string) error {
	if !webui.Serve(r, assets, name) {
		return problem(http.StatusNotFound, "no-route", "no such file", "reload the page")
	}
	return nil
}

// prepare sets what all responses with data have in common.
func (c *Console) prepare(r *httpserver.Request) {
	r.OwnLogin = true
	webui.Protect(r)
	r.SetHeader("Cache-Control", "no-store")
	r.SetHeader("Stela-Read-Only", strconv.FormatBool(c.readOnly))
}

// withSession returns a handler of the API that takes the credentials from the session, if there is one.
func (c *Console) withSession(api httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		c.prepare(r)
		if c.readOnly && !r.HTTP.IsGet() && !r.HTTP.IsHead() {
			return problem(http.StatusForbidden, "not-authorized", "the console is read-only", "the node runs with --console=read-only")
		}
		if token := tokenOf(r); token != "" {
			authorization, valid := c.sessions.find(token)
			if !valid { // Without this, the page would carry on as somebody else.
				setCookie(r, r.Prefix()+Path, "")
				return problem(http.StatusUnauthorized, "not-authenticated", "the session has ended", "log in again")
			}
			r.HTTP.Request.Header.Set("Authorization", authorization)
			r.Session = sessionHandle{&c.sessions, token}
			r.SetHeader("Stela-Session", "true")
		}
		defer dropUnusedCursors(r)
		return api(r)
	}
}

// dropUnusedCursors removes the copies of a cursor that the pages do not read. With many partitions,
// they would exceed a proxy's limit for headers.
func dropUnusedCursors(r *httpserver.Request) {
	header := &r.HTTP.Response.Header
	header.Del("Link")
	if string(header.ContentType()) == "application/json" { // The body has the cursor.
		header.Del("Cursor")
	}
}

// logIn returns a handler that starts a session if the API accepts the request's Authorization header.
func (c *Console) logIn(self httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		c.prepare(r)
		authorization := r.Header("Authorization")
		if authorization == "" {
			return problem(http.StatusBadRequest, "bad-request", "no credentials", "send a password or a token in the Authorization header")
		}
		if err := r.SkipBody(); err != nil {
			return err
		}
		if err := self(r); err != nil {
			return err
		}
		var client struct{ Principal string }
		if err := json.Unmarshal(r.HTTP.Response.Body(), &client); err != nil {
			return fmt.Errorf("parse the response of %s: %w", selfRoute, err)
		}
		c.sessions.end(tokenOf(r))
		setCookie(r, besideRequest, c.sessions.start(client.Principal, authorization))
		return nil
	}
}

func (c *Console) logOut(r *httpserver.Request) error {
	c.prepare(r)
	if err := r.SkipBody(); err != nil {
		return err
	}
	c.sessions.end(tokenOf(r))
	setCookie(r, besideRequest, "")
	r.HTTP.SetStatusCode(http.StatusNoContent)
	return nil
}

func problem(status int, name, title, detail string) error {
	return &httpserver.Problem{Status: status, Type: "urn:stela:problem:" + name, Title: title, Detail: detail}
}
