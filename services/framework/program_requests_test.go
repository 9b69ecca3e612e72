package framework_test

import (
	"fmt"
	"net/http"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestParallelCommandsOfOneRequest(t *testing.T) {
	t.Parallel()
	const count = 200
	fill := framework.Route("POST /fill", func(r *framework.Request) error {
		var commands errgroup.Group
		for i := range count {
			commands.Go(func() error {
				id := fmt.Sprint(r.Query("prefix"), i)
				if _, err := r.Command("jars", id, "fill", r.Header("Idempotency-Key"), jar{7}); err != nil {
					return err
				}
				r.SetHeader("Last-Jar", id)
				_, err := framework.Get[jar](r, "jars", id)
				return err
			})
		}
		return commands.Wait()
	})
	caller := startPantry(t, testcluster.Embedded(t, 1), t.TempDir(), jars("jars"), fill).caller
	token, _ := history.Cut(wantResponse(t, caller, commandCall("/fill?prefix=a", "1", ""), 200, ""))
	if offsets, err := client.ParseOffsets(token); err != nil || offsets.Events() != count {
		t.Errorf("the token %q covers %d of %d commands: %v", token, offsets.Events(), count, err)
	}
}

// allowPages responds to preflights, as a CORS middleware does.
func allowPages(r *web.Request, next web.Handler) error {
	if r.Method() != http.MethodOptions || r.Header("Access-Control-Request-Method") == "" {
		return next(r)
	}
	r.SetHeader("Access-Control-Allow-Origin", r.Header("Origin"))
	r.Bytes(http.StatusNoContent, "", nil)
	return nil
}

func preflight(path string) web.Call {
	return web.Call{Method: http.MethodOptions, Path: path, Headers: map[string]string{"Access-Control-Request-Method": http.MethodPost}}
}

func TestMiddlewareSeesPreflights(t *testing.T) {
	t.Parallel()
	own := framework.PublicRoute("OPTIONS /hook/{any}", func(r *framework.Request) error { return r.JSON(http.StatusOK, "own") })
	all := append(pantryRoutes(), jars("jars"), own, framework.Middleware(allowPages))
	caller := startPantry(t, testcluster.Embedded(t, 1), t.TempDir(), all...).caller
	for path, status := range map[string]int{"/jars/a/fill": 204, "/jars/a": 204, "/seven/a": 204, "/ops/status": 204, "/nothing": 404} {
		wantResponse(t, caller, preflight(path), status, "")
	}
	wantResponse(t, caller, web.Call{Method: http.MethodOptions, Path: "/jars/a/fill"}, 405, "no middleware has responded")
	wantResponse(t, caller, web.Call{Method: http.MethodOptions, Path: "/hook/a"}, 200, "own")
	foreign := preflight("/jars/a/fill")
	foreign.Headers["Origin"] = "https://elsewhere.example"
	wantResponse(t, caller, foreign, 403, "--allowed-hosts")
	wantResponse(t, caller, readJar("a", ""), 404, "no stream") // No preflight has reached a handler.
}
