// Package routetest checks what must hold for every HTTP route of the nodes and the services. It
// takes the routes and the shapes of their bodies from an OpenAPI file, so it covers a new route as
// soon as the route is documented.
package routetest

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// A Server is a running server that requires a login.
type Server struct {
	Spec string // the path of the OpenAPI file
	// Example returns the target and the body of a valid request for a route such as "PUT /v1/queues/{group}".
	Example func(route string) (target, body string)
	// LineSchema names the schema of a line in application/jsonl, which OpenAPI cannot express.
	LineSchema string
	Dial       func(route string) (*tls.Conn, error)
	// Allowed may do everything, and the users in Denied may change nothing. Each is "name:password".
	Allowed string
	Denied  []string
	// State describes everything that a request could have changed.
	State func() string

	MaxBodyBytes int
	MaxAllocated int // bytes for one request, garbage included
}

// padding makes a body longer than the part that fasthttp reads together with the headers.
var padding = strings.Repeat(" ", 9<<10)

// Check checks the three properties. It measures the allocations of the whole process, so it must
// not run in parallel with other tests.
func Check(t *testing.T, s *Server) {
	t.Helper()
	operations, state := readOperations(t, s), s.State()
	for _, o := range operations {
		s.checkCuts(t, o)
		s.checkDenial(t, o)
		if now := s.State(); now != state {
			t.Errorf("%s: a cut or denied request changed the state from %s to %s", o.route, state, now)
			state = now
		}
	}
	// With the race detector, the same code allocates more than it does in the product.
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Log("NOT TESTED with the race detector: the memory that bodies take")
		return
	}
	for _, o := range operations {
		s.checkMemory(t, o)
	}
}

// checkCuts ends bodies early. What arrives is often valid by itself.
func (s *Server) checkCuts(t *testing.T, o *operation) {
	t.Helper()
	try := func(framing, body string, cuts ...int) {
		if !testing.Short() && !o.isRead() {
			for at := range min(len(body), len(o.example)+32) {
				cuts = append(cuts, at)
			}
		}
		for _, at := range cuts {
			// The server closes the connection without a response if it has not called a handler yet.
			if status, text := s.send(t, o, s.Allowed, framing, []byte(body[:at])); status != 0 && status != http.StatusBadRequest {
				t.Errorf("%s with %s, cut after %d of %d bytes: %d %.200s", o.route, framing, at, len(body), status, text)
			}
		}
	}
	long, first := o.example+padding, chunk(o.example)
	try(lengthOf(len(long)), long, len(long)-1)
	if !o.isRead() {
		try(chunked, first+chunk(""), 0, len(first)-3, len(first), len(first)+3)
	}
}

// checkDenial sends a body that is both malformed and cut. A server that had looked at it would respond with 400.
func (s *Server) checkDenial(t *testing.T, o *operation) {
	t.Helper()
	for _, user := range s.Denied {
		if o.isRead() {
			if status, _ := s.send(t, o, user, lengthOf(0), nil); status != http.StatusForbidden {
				continue
			}
		}
		if status, text := s.send(t, o, user, chunked, []byte(chunk("]"))); status != http.StatusForbidden {
			t.Errorf("%s as %s is not denied before its body is read: %d %.200s", o.route, user, status, text)
		}
	}
}

// maxProblemBytes bounds a rejection, which a slow client could otherwise keep in memory.
const maxProblemBytes = 64 << 10

func (s *Server) checkMemory(t *testing.T, o *operation) {
	t.Helper()
	sizes := []int{s.MaxBodyBytes}
	if !testing.Short() { // A smaller body may pass a limit that stops the largest one early.
		sizes = append(sizes, s.MaxBodyBytes/8, s.MaxBodyBytes/128)
	}
	for _, shape := range o.shapes {
		for _, size := range sizes {
			body := shape.fill(size)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			status, text := s.send(t, o, s.Allowed, lengthOf(len(body)), body)
			runtime.ReadMemStats(&after)
			allocated := int(after.TotalAlloc - before.TotalAlloc)
			if allocated > s.MaxAllocated || status == 0 || status == http.StatusInternalServerError || status >= 400 && len(text) > maxProblemBytes {
				t.Errorf("%s with %d bytes like %s: %d MiB allocated, status %d with %d bytes: %.200s", o.route, len(body), shape, allocated>>20, status, len(text), text)
			}
		}
	}
}

const chunked = "Transfer-Encoding: chunked"

func lengthOf(bytes int) string { return fmt.Sprint("Content-Length: ", bytes) }

func chunk(text string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(text), text) }

// send sends a request and closes its side of the connection. The status is 0 without a response.
func (s *Server) send(t *testing.T, o *operation, user, framing string, body []byte) (status int, text []byte) {
	t.Helper()
	conn, err := s.Dial(o.route)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.NetConn().Close()
	method, _, _ := strings.Cut(o.route, " ")
	_, err = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic %s\r\nIdempotency-Key: k\r\nContent-Type: %s\r\n%s\r\n\r\n",
		method, o.target, base64.StdEncoding.EncodeToString([]byte(user)), o.media, framing)
	if err != nil {
		t.Fatal(err)
	}
	// A server that has responded early may have closed the connection, so these can fail.
	_, _ = conn.Write(body)
	_ = conn.CloseWrite()
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer response.Body.Close()
	if text, err = io.ReadAll(response.Body); err != nil {
		t.Errorf("%s: read the response: %v", o.route, err)
	}
	return response.StatusCode, text
}
