package registry

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/evolution"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// slowChecks is a registry whose parser takes a second. It counts the checks that hold a parsed candidate.
type slowChecks struct {
	*testNode

	mu         sync.Mutex // guards the fields below
	held, most int
}

// withSlowChecks runs a test in virtual time, so the parser's second takes none of the clock's.
func withSlowChecks(t *testing.T, test func(*testing.T, *slowChecks)) {
	bubble.Test(t, func(t *testing.T) {
		c := &slowChecks{testNode: newNode(t, &memoryLog{})}
		c.run(step{"POST /subjects/s/versions", with(`"int"`), ""})
		c.registry.config.Parse = func(format string, sources []schemas.Source) (schemas.Schema, error) {
			time.Sleep(time.Second)
			c.mu.Lock()
			defer c.mu.Unlock()
			if sources[0].Text == `"int"` {
				c.held--
			} else {
				c.held++
			}
			c.most = max(c.most, c.held)
			return evolution.Parse(format, sources)
		}
		test(t, c)
	})
}

func (c *slowChecks) post(user, prefix, subject, text, want string) {
	routes := Routes()
	i := slices.IndexFunc(routes, func(r Route) bool {
		return r.Method == http.MethodPost && r.Path == prefix+"/subjects/{subject+}/versions"
	})
	variables := url.Values{"subject": {subject}}
	q := &Request{Context: c.t.Context(), Variable: variables.Get, Body: []byte(with(text)), Caller: node{}, User: user}
	if response, err := c.registry.Serve(&routes[i], q); err != nil || !strings.Contains(string(response), want) {
		c.t.Errorf("the request of %s: %s, %v", user, response, err)
	}
}

func (c *slowChecks) check(user string) {
	c.post(user, "/compatibility", "s", `"long"`, `{"is_compatible":true}`)
}

func TestWaitingRequestsHoldNoParsedSchemas(t *testing.T) {
	withSlowChecks(t, func(t *testing.T, c *slowChecks) {
		var clients sync.WaitGroup
		for i := range 40 {
			clients.Go(func() { c.check(fmt.Sprint("user-", i)) })
		}
		if clients.Wait(); c.most > runningParses {
			t.Errorf("%d requests have held a parsed schema at once, want at most %d", c.most, runningParses)
		}
	})
}

func TestOneUserLeavesTurnsForOthers(t *testing.T) {
	withSlowChecks(t, func(t *testing.T, c *slowChecks) {
		var clients sync.WaitGroup
		defer clients.Wait()
		for range 40 {
			clients.Go(func() { c.check("busy") })
		}
		synctest.Wait()
		start := time.Now()
		if c.check("other"); time.Since(start) != 2*time.Second {
			t.Errorf("two parses of a second each have taken %v", time.Since(start))
		}
	})
}

// A writer that has to decide again keeps all other writers waiting, so it must not queue behind its user's checks.
func TestWriterSkipsItsUsersQueue(t *testing.T) {
	withSlowChecks(t, func(t *testing.T, c *slowChecks) {
		var writers, checks sync.WaitGroup
		defer checks.Wait()
		start := time.Now()
		for i := range 2 {
			writers.Go(func() { c.post("busy", "", fmt.Sprint("t", i), avro(fmt.Sprint("f", i)), `"version":1`) })
		}
		synctest.Wait()
		for range 40 {
			checks.Go(func() { c.check("busy") })
		}
		if writers.Wait(); time.Since(start) > 2*time.Second {
			t.Errorf("two decisions of a second each have taken %v", time.Since(start))
		}
	})
}
