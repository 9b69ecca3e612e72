package framework_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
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

// ordering is a release whose route decodes a body as C, and sends that value as a command.
func ordering[C any]() []framework.Component {
	c := jars("jars")
	framework.Command(c, "order", func(d *framework.Decider, _ jar, _ C) error { return d.Append(jar{1}) })
	return []framework.Component{c, framework.Route("POST /order/{id}", func(r *framework.Request) error {
		var body C
		if err := json.Unmarshal(r.Body(), &body); err != nil {
			return err
		}
		response, err := r.Command("jars", r.Name("id"), "order", r.Header("Idempotency-Key"), body)
		if err != nil {
			return err
		}
		return r.JSON(http.StatusOK, response)
	})}
}

func TestRetryOutlastsNewFields(t *testing.T) {
	t.Parallel()
	type (
		before struct{ Beans, Lids int }
		after  struct {
			Beans, Lids int
			Currency    string
			Due         time.Time
			Address     struct{ Floor int }
			Mail        personal.Value[string] `personal:"stream"`
			Stock       map[string]int
			Email, SMS  *bool
		}
	)
	cluster := testcluster.Embedded(t, 1)
	p := startPantry(t, cluster, t.TempDir(), ordering[before]()...)
	send := func(path, body, want string) {
		t.Helper()
		var response framework.CommandResponse
		call := commandCall(path, "k", body)
		call.Into = &response
		raw, err := p.caller.Do(t.Context(), call)
		got := map[bool]string{false: "new", true: "duplicate"}[response.Duplicate]
		if err != nil {
			got = fmt.Sprint(raw.Status)
		}
		if got != want {
			t.Errorf("%s with %s: %s (%v), want %s", path, body, got, err, want)
		}
	}
	send("/order/a", `{"Beans":7}`, "new")
	send("/jars/a/order", `{"Beans":7,"Lids":0}`, "duplicate")
	send("/jars/b/order", `{"Beans":7,"Lids":0}`, "new")
	send("/jars/b/order", `{"Beans":7}`, "422")
	send("/order/b", `{"Beans":7}`, "duplicate")

	p.stop()
	p = startPantry(t, cluster, t.TempDir(), ordering[after]()...)
	send("/order/a", `{"Beans":7}`, "duplicate")
	send("/order/a", `{"Beans":7,"Currency":"EUR"}`, "422")
	send("/order/c", `{"Beans":7}`, "new")
	send("/order/d", `{"Email":false}`, "new")
	send("/order/d", `{"SMS":false}`, "422")
	send("/order/e", `{"Stock":{"a":0}}`, "new")
	send("/order/e", `{"Stock":{"b":0}}`, "422")

	p.stop()
	p = startPantry(t, cluster, t.TempDir(), ordering[before]()...)
	send("/order/c", `{"Beans":7}`, "duplicate")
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
