package framework_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A runningProgram is an instance of MainAll whose log the test can read.
type runningProgram struct {
	t      *testing.T
	caller *web.Client
	out    testcluster.Output
	stop   func()
}

func startPantry(t *testing.T, cluster *testcluster.Cluster, data string, components ...framework.Component) *runningProgram {
	address := testport.Address(t)
	p := &runningProgram{t: t, caller: web.NewClient(address, nil)}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		program := framework.Program{Name: "pantry", Out: &p.out, Err: &p.out, Getenv: os.Getenv}
		if program.RunAll(ctx, "pantry", components, []string{"-b", cluster.Kafka(1), "--http", cluster.HTTP(1), "--listen", address, "--data", data}) != 0 {
			t.Error(p.out.String())
		}
	})
	p.stop = func() {
		p.caller.Close()
		cancel()
		running.Wait()
	}
	t.Cleanup(p.stop)
	p.await("/readyz", `"status":"ready"`)
	return p
}

// await waits until the response for a path matches a pattern. The path "log" stands for the program's log.
func (p *runningProgram) await(path, pattern string) {
	p.t.Helper()
	testcluster.Eventually(p.t, path+" has "+pattern, func(ctx context.Context) error {
		text := p.out.String()
		if path != "log" {
			response, _ := p.caller.Do(ctx, web.Call{Path: path})
			text = string(response.Body)
		}
		if !regexp.MustCompile(pattern).MatchString(text) {
			return errors.New(text)
		}
		return nil
	})
}

func commandCall(path, key, body string) web.Call {
	return web.Call{Method: http.MethodPost, Path: path, Headers: map[string]string{"Idempotency-Key": key}, Body: []byte(body)}
}

func TestStuckWorkShows(t *testing.T) {
	t.Parallel()
	const place = `\(at framework/program_features_test.go:\d+`
	var cured atomic.Bool
	c := jars("jars")
	framework.Event(c, "jar.broken", func(s *jar, _ struct{}) { s.Beans /= s.Beans - 1 })
	spoil := framework.NewTimer(c, "spoil", func(d *framework.Decider, _, e jar) error {
		if !cured.Load() {
			panic("mould")
		}
		return d.Append(e)
	})
	framework.Command(c, "open", func(d *framework.Decider, _, e jar) error { spoil.Start(d, d.Now(), e); return d.Append(e) })
	cluster := testcluster.Embedded(t, 1)
	p := startPantry(t, cluster, t.TempDir(), c)
	wantResponse(t, p.caller, commandCall("/jars/a/open", "1", `{"Beans":5}`), 200, "")
	p.await("log", "mould "+place)
	p.await("/ops/status", `timer spoil fails.*"failingTimers":1`)
	p.await("/metrics", `stela_service_failing_timers{service="jars"} 1`)
	cured.Store(true)
	p.await("/ops/status", `"failingTimers":0`)

	wantResponse(t, p.caller, fillJar("b", "1", `{"Beans":1}`), 200, "")
	broken := client.Event{ID: "x", Type: "jar.broken", Source: event.Source("jars"), Time: time.Now(), Data: []byte("{}")}
	_, err := connect(t, cluster.ClientConfig()).Stream("jars", "b").Append(t.Context(), 0, broken)
	succeed(t, err)
	p.await("log", "is parked.*key=b.*divide by zero "+place)
	p.await("/metrics", `stela_service_parked_events{service="jars"} 1`)
	wantResponse(t, p.caller, readJar("b", ""), 503, "problem:parked")
	wantResponse(t, p.caller, readJar("b?stale=true", ""), 200, `{"Beans":1}`)
	if response, err := p.caller.Do(t.Context(), readJar("a", "")); err != nil || response.Headers["Parked-Events"] != "1" {
		t.Errorf("another stream has the headers %v: %v", response.Headers, err)
	}
}

func TestCommandResults(t *testing.T) {
	t.Parallel()
	c := jars("jars")
	framework.Command(c, "count", func(d *framework.Decider, s jar, _ struct{}) error { return d.Return(s) })
	framework.Command(c, "add", func(d *framework.Decider, s jar, note string) error {
		return errors.Join(d.Append(jar{1}, jar{1}), d.Return(fmt.Sprint(d.InputID(), note, s.Beans+2)))
	})
	frameworktest.For(t, c).When("a", "add", ":").ThenReturned("command-0:2").
		When("a", "add", strings.Repeat("x", 5000)).ThenFails("return at most 4096")

	cluster := testcluster.Embedded(t, 1)
	first := startPantry(t, cluster, t.TempDir(), c).caller
	wantResponse(t, first, commandCall("/jars/a/count", "1", ""), 200, `{"duplicate":false,"version":-1,"result":{"Beans":0}}`)
	add := commandCall("/jars/a/add", "key", `"\n\u0085ä%20"`)
	wantResponse(t, first, add, 200, `{"duplicate":false,"version":1,"result":"key\n\u0085ä%202"}`)
	wantResponse(t, first, fillJar("a", "2", `{"Beans":1}`), 200, `{"duplicate":false,"version":2}`)
	wantResponse(t, startPantry(t, cluster, t.TempDir(), c).caller, add, 200, `{"duplicate":true,"version":2,"result":"key\n\u0085ä%202"}`)
	wantResponse(t, first, commandCall("/jars/b/add", "k", `"`+strings.Repeat("x", 4092)+`"`), 200, `xx2"}`)
}

func TestReactionSeesItsInput(t *testing.T) {
	record := client.Record{Topic: "farm", Key: []byte("a"), Value: []byte(`{"Beans":1}`), Time: frameworktest.Start}
	for name, value := range map[string]string{
		event.HeaderID: "crop-7", event.HeaderType: "picked", event.HeaderSource: event.Source("farm"), event.HeaderTime: "2020-02-03T04:05:06Z",
	} {
		record.Headers = append(record.Headers, client.Header{Name: name, Value: []byte(value)})
	}
	for _, trusted := range []bool{false, true} {
		c := jars("jars")
		if trusted {
			c.Trust("farm", "farm")
		}
		framework.Event(c, "noted", func(*jar, string) {})
		framework.OnEach(c, "farm", "picked", func(string, jar) []string { return []string{"b"} }, func(d *framework.Decider, _, _ jar) error {
			return d.Append(d.InputID() + " " + d.InputTime().Format(time.DateTime))
		})
		frameworktest.For(t, c).WhenRecord(record).Then("crop-7 2020-02-03 04:05:06")
	}
}

// pantryRoutes read and fill any jar or pot.
func pantryRoutes() []framework.Component {
	count := func(r *framework.Request) error {
		s, err := framework.Get[jar](r, r.Name("kind"), r.Name("id"))
		if err != nil {
			return err
		}
		return r.JSON(http.StatusOK, s.Beans)
	}
	fill := func(r *framework.Request) error {
		result, err := r.Command("jars", r.Name("id"), "fill", r.Header("Idempotency-Key"), jar{7})
		if err != nil {
			return err
		}
		return r.JSON(http.StatusCreated, result.Version)
	}
	return []framework.Component{
		framework.Route("GET /count/{kind}/{id}", count), framework.Route("POST /seven/{id}", fill), framework.PublicRoute("POST /hook/{id}", fill),
	}
}

func TestOwnRoutesAndMiddleware(t *testing.T) {
	t.Parallel()
	type trail struct{}
	mark := func(name string) framework.Component {
		return framework.Middleware(func(r *web.Request, next web.Handler) error {
			if r.Query("deny") != "" {
				return web.NewProblem(http.StatusTeapot, "%s", name)
			}
			before, _ := r.Context().Value(trail{}).(string)
			r.SetContext(context.WithValue(r.Context(), trail{}, before+name))
			return next(r)
		})
	}
	show := func(r *framework.Request) error { return r.JSON(http.StatusOK, r.Context().Value(trail{})) }
	all := append(pantryRoutes(), jars("jars"), jars("pots"), mark("outer"), mark("inner"), framework.Route("GET /jars/trail", show), framework.Route("GET /{any}", show))
	caller := startPantry(t, testcluster.Embedded(t, 1), t.TempDir(), all...).caller
	token := wantResponse(t, caller, commandCall("/seven/a", "1", ""), 201, "0")
	wantResponse(t, caller, commandCall("/seven/a", "2", ""), 409, "full")
	for _, test := range []struct {
		path   string
		status int
		text   string
	}{
		{"/count/jars/a", 200, "7"},
		{"/count/pots/a", 404, "no stream"},
		{"/count/pans/a", 500, "log says more"},
		{"/pots/a", 400, "pots folds only pots, and a token does not cover the reactions"},
		{"/jars/trail", 200, "outerinner"},
		{"/jars/a?deny=1", 418, "outer"},
		{"/ops/status?deny=1", 418, "outer"},
		{"/readyz?deny=1", 200, "ready"},
	} {
		wantResponse(t, caller, web.Call{Path: test.path, Headers: map[string]string{"Consistency-Token": token}}, test.status, test.text)
	}
	wantRunOf(t, pantry{components: all}, "--help", 0, "POST /seven/{id}")
}

func TestRouteReadsItsOwnCommands(t *testing.T) {
	t.Parallel()
	c, sums := jars("jars"), framework.NewReadModel[int]("sums")
	c.Divide()
	framework.Project(sums, "jars", "jar.filled", nil, func(sum *int, e jar) { *sum += e.Beans })
	fill := framework.Route("POST /fill/{id}", func(r *framework.Request) error {
		if _, err := r.Command("jars", r.Name("id"), "fill", "key", jar{7}); err != nil {
			return err
		}
		sum, err := framework.Get[int](r, "sums", r.Name("id"))
		if err != nil {
			return err
		}
		return r.JSON(http.StatusOK, sum)
	})
	find := framework.Route("GET /find", func(r *framework.Request) error {
		_, err := framework.Get[jar](r, "jars", r.Query("id"))
		return err
	})
	caller := startPantry(t, testcluster.Embedded(t, 1), t.TempDir(), c, sums, fill, find).caller
	for i := range 30 {
		wantResponse(t, caller, commandCall(fmt.Sprint("/fill/", i), "", ""), 200, "7")
	}
	wantResponse(t, caller, web.Call{Path: "/find"}, 404, "no stream")
}

func TestRoutePatterns(t *testing.T) {
	for path, isValid := range map[string]bool{
		"/": true, "/a/{user_id}/": true, "/v{n}/jars:search": true,
		"/a/:id": false, "/a/*": false, "/{path...}": false, "/{$}": false, "/{id:[0-9]+}": false, "/{id}.json": false,
	} {
		t.Run(path, func(t *testing.T) {
			defer func() {
				if mistake := recover(); (mistake == nil) != isValid {
					t.Errorf("the mistake is %v", mistake)
				}
			}()
			framework.Route("GET "+path, func(*framework.Request) error { return nil })
		})
	}
}

func TestIgnoredPartitionsAreLogged(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Embedded(t, 1)
	succeed(t, connect(t, cluster.ClientConfig()).CreateTopics(t.Context(), client.EventStoreTopic("jars", 2)))
	startPantry(t, cluster, t.TempDir(), jars("jars")).await("log", "keeps its partitions.*partitions=2 declared=6")
}

func TestReset(t *testing.T) {
	t.Parallel()
	cluster, data := testcluster.Embedded(t, 1), t.TempDir()
	reset, foreign := fmt.Sprintf("reset -b %s --data %s", cluster.Kafka(1), data), filepath.Join(data, "notes", "state")
	succeed(t, os.MkdirAll(foreign, 0o700))
	p := startPantry(t, cluster, data, newPantry().components...)
	wantResponse(t, p.caller, fillJar("a", "1", `{"Beans":6}`), 200, "")
	p.await("/pots/a", `"Beans":6`)
	wantRunOf(t, newPantry(), reset+" --yes", 1, "stop all instances")
	log := connect(t, cluster.ClientConfig())
	awaitMembers := func(want int) {
		testcluster.Eventually(t, "the groups settle", func(ctx context.Context) error {
			for _, group := range []string{"jars.jars", "pots.pots"} {
				if members, err := log.CountMembers(ctx, group); members != want || err != nil {
					return errors.Join(err, fmt.Errorf("%s has %d members, want %d", group, members, want))
				}
			}
			return nil
		})
	}
	awaitMembers(1)
	wantRunOf(t, newPantry(), reset+"/other --yes", 1, "is running on this log")
	p.stop()
	awaitMembers(0)
	if status, out := runProgram(t.Context(), newPantry(), strings.Fields(reset)...); status != 2 || !strings.Contains(out, "would delete topic jars\n") {
		t.Errorf("without --yes, the status is %d: %s", status, out)
	}
	// This address is not a loopback address, but it could reach only the test's own node.
	wantRunOf(t, newPantry(), strings.Replace(reset, "127.0.0.1", "0.0.0.0", 1)+" --yes", 2, "for development")
	wantRunOf(t, newPantry(), reset+" --yes", 0, "deleted topic pots-checkpoints")
	wantRunOf(t, newPantry(), reset+" --yes", 0, "nothing to delete")
	_, err := os.Stat(foreign)
	succeed(t, err)
	p = startPantry(t, cluster, data, newPantry().components...)
	wantResponse(t, p.caller, fillJar("a", "1", `{"Beans":2}`), 200, `"duplicate":false,"version":0`)
	p.await("/pots/a", `"Beans":2`)
}
