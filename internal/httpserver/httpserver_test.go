package httpserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// config returns a configuration whose hooks answer with what they were given.
func config() Config {
	return Config{
		Name:           "test",
		Logger:         slog.New(slog.DiscardHandler),
		MaxHeaderBytes: 4 << 10,
		MaxBodyBytes:   1 << 10,
		BodyMemory:     1 << 20,
		MaxConnections: 8,
		ReadTimeout:    time.Second,
		WriteTimeout:   time.Second,
		IdleTimeout:    time.Minute,
		ToProblem: func(_ *Request, err error) *Problem {
			return &Problem{Status: http.StatusInternalServerError, Title: "failed", Detail: err.Error()}
		},
		Reject: func(status int, reason error) *Problem {
			return &Problem{Status: status, Title: "rejected", Detail: reason.Error()}
		},
		NoRoute: func(_ *Request, allowed []string, hint string) *Problem {
			if len(allowed) > 0 {
				return &Problem{Status: http.StatusMethodNotAllowed, Title: strings.Join(allowed, " "), Detail: hint}
			}
			return &Problem{Status: http.StatusNotFound, Title: "not found", Detail: hint}
		},
		Observe: func(*Route, int, time.Duration) {},
	}
}

func text(body string) Handler {
	return func(r *Request) error {
		r.HTTP.SetBodyString(body)
		return nil
	}
}

// serve runs a server in virtual time. When test returns, the server is closed and all its goroutines have ended.
func serve(t *testing.T, s *Server, test func(t *testing.T, pipes *network.Pipes)) {
	t.Helper()
	pipes := network.NewPipes()
	listener, err := pipes.Host("server").Listen("server:80")
	if err != nil {
		t.Fatal(err)
	}
	s.Listen(listener)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	test(t, pipes)
	if _, err := s.Close(t.Context()); err != nil {
		t.Errorf("close: %v", err)
	}
	if err := <-served; err != nil {
		t.Errorf("serve: %v", err)
	}
}

func dial(t *testing.T, pipes *network.Pipes) net.Conn {
	t.Helper()
	conn, err := pipes.Host("client").Dial(t.Context(), "server:80")
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// exchange sends text and returns all that comes back until the server closes the connection.
func exchange(t *testing.T, pipes *network.Pipes, text string) string {
	t.Helper()
	conn := dial(t, pipes)
	defer conn.Close()
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	response, err := io.ReadAll(conn)
	if err != nil {
		t.Errorf("%.40q: %v", text, err)
	}
	return string(response)
}

// get sends a request without a body and returns status, headers and body of the response.
func get(t *testing.T, pipes *network.Pipes, method, path string) (status, header, body string) {
	t.Helper()
	response := exchange(t, pipes, method+" "+path+" HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
	header, body, _ = strings.Cut(response, "\r\n\r\n")
	status = strings.TrimPrefix(header, "HTTP/1.1 ")
	return status[:min(3, len(status))], header, body
}

func TestRoutes(t *testing.T) {
	type request struct{ method, path, status, body string }
	for _, test := range []struct {
		trimSlashes bool
		requests    []request
	}{
		{false, []request{
			{"GET", "/", "200", "root"},
			{"GET", "/things", "200", "list"},
			{"HEAD", "/things", "200", ""},
			{"GET", "/things/first", "200", "first"},
			{"GET", "/things/second", "200", "any"},
			{"GET", "/things/a%2Fb/parts/50%2525", "200", "a/b|50%25|"},
			{"GET", "/things/a/parts/", "200", "a||"},
			{"GET", "/things//parts/p", "404", `{"title":"not found","status":404}`},
			{"GET", "/things/", "404", `{"title":"not found","status":404}`},
			{"GET", "/things/../things", "404", `{"title":"not found","status":404}`},
			{"GET", "/a/b/c/d/e", "400", `{"title":"rejected","status":400,"detail":"the path has more than 4 segments"}`},
			{"GET", "/a/%zz", "400", `{"title":"rejected","status":400,"detail":"path segment 2: invalid URL escape \"%zz\""}`},
			{"DELETE", "/things", "405", `{"title":"GET HEAD POST","status":405,"detail":"things stay"}`},
			{"PUT", "/things", "405", `{"title":"GET HEAD POST","status":405}`},
			{"GET", "/old", "404", `{"title":"not found","status":404,"detail":"see /things"}`},
		}},
		{true, []request{
			{"GET", "/", "200", "root"},
			{"GET", "//things//", "200", "list"},
			{"GET", "/things//parts/p", "404", `{"title":"not found","status":404}`},
		}},
	} {
		c := config()
		c.MaxPathSegments, c.TrimSlashes = 4, test.trimSlashes
		s := New(c)
		for _, route := range []Route{
			{Method: "GET", Path: "/", Handler: text("root")},
			{Method: "POST", Path: "/things", Handler: text("add")},
			{Method: "GET", Path: "/things", Handler: text("list")},
			{Method: "DELETE", Path: "/things", Hint: "things stay"},
			{Method: "GET", Path: "/things/first", Handler: text("first")},
			{Method: "GET", Path: "/things/{name+}", Handler: text("any")},
			{Method: "GET", Path: "/things/{name+}/parts/{part}", Handler: func(r *Request) error {
				return text(r.Variable("name") + "|" + r.Variable("part") + "|" + r.Variable("parts"))(r)
			}},
			{Method: "GET", Path: "/old", Hint: "see /things"},
		} {
			s.Handle(route)
		}
		if routes := s.Routes(); len(routes) != 8 || routes[7].Path != "/old" {
			t.Errorf("routes %+v", routes)
		}
		bubble.Test(t, func(t *testing.T) {
			serve(t, s, func(t *testing.T, pipes *network.Pipes) {
				for _, r := range test.requests {
					status, _, body := get(t, pipes, r.method, r.path)
					if status != r.status || strings.TrimSpace(body) != r.body {
						t.Errorf("%s %s: %s %s, wanted %s %s", r.method, r.path, status, body, r.status, r.body)
					}
				}
			})
		})
	}
}

// FuzzPath feeds paths: what is accepted was decoded exactly once.
func FuzzPath(f *testing.F) {
	f.Add("/v1/topics/t/streams/a%2Fb")
	f.Add("/%25%2541")
	f.Add("//..%00")
	s := New(config())
	f.Fuzz(func(t *testing.T, path string) {
		segments, err := s.splitPath(nil, path)
		if err != nil {
			return
		}
		if len(segments) != strings.Count(path, "/") {
			t.Fatalf("%q has segments %q", path, segments)
		}
		for i, raw := range strings.Split(path, "/")[1:] {
			if want, err := url.PathUnescape(raw); err != nil || segments[i] != want {
				t.Fatalf("%q became %q, want %q", raw, segments[i], want)
			}
		}
	})
}

// A request allocates its path and its Request, and nothing else.
func TestAllocations(t *testing.T) {
	s := New(config())
	s.Handle(Route{Method: "GET", Path: "/things/{name}/parts/{part}", Handler: func(r *Request) error {
		if r.Variable("part") != "p" {
			t.Error(r.Variable("part"))
		}
		return nil
	}})
	var http fasthttp.RequestCtx
	http.Request.SetRequestURI("/things/t/parts/p")
	if got := testing.AllocsPerRun(100, func() { s.serve(&http) }); got > 2 {
		t.Errorf("%v allocations", got)
	}
}

func TestErrorsAndPanics(t *testing.T) {
	var logged bytes.Buffer
	var observed []int
	c := config()
	c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	c.Metrics.Panics = &metrics.Counter{}
	c.Observe = func(route *Route, status int, _ time.Duration) {
		if route == nil {
			status = -status
		}
		observed = append(observed, status)
	}
	released := 0
	s := New(c)
	s.Handle(Route{Method: "GET", Path: "/error", Handler: func(*Request) error { return errors.New("cause") }})
	s.Handle(Route{Method: "GET", Path: "/panic", Handler: func(*Request) error { panic("secret") }})
	s.Handle(Route{Method: "GET", Path: "/problem", Handler: func(*Request) error {
		return &Problem{
			Type: "urn:x", Status: http.StatusConflict, Title: "a \"title\"", RetryAfter: 3,
			Members: []Member{{"list", []byte("[1]")}}, Release: func() { released++ },
		}
	}})
	bubble.Test(t, func(t *testing.T) {
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			for _, test := range [][3]string{
				{"/error", "500", `{"title":"failed","status":500,"detail":"cause"}`},
				{"/panic", "500", `{"title":"failed","status":500,"detail":"the handler panicked"}`},
				{"/problem", "409", `{"type":"urn:x","title":"a \"title\"","status":409,"list":[1]}`},
				{"/unknown", "404", `{"title":"not found","status":404}`},
			} {
				status, header, body := get(t, pipes, "GET", test[0])
				if status != test[1] || body != test[2]+"\n" || !strings.Contains(header, "\r\nContent-Type: application/problem+json") {
					t.Errorf("%s: %s\n%s", test[0], header, body)
				}
				if strings.Contains(header, "\r\nRetry-After: 3") != (test[0] == "/problem") {
					t.Errorf("%s: %s", test[0], header)
				}
			}
		})
	})
	if want := []int{500, 500, 409, -404}; !slices.Equal(observed, want) {
		t.Errorf("observed %v, wanted %v", observed, want)
	}
	if released != 1 || c.Metrics.Panics.Value() != 1 {
		t.Errorf("%d releases, %d panics", released, c.Metrics.Panics.Value())
	}
	if !strings.Contains(logged.String(), "secret") || !strings.Contains(logged.String(), "httpserver_test.go") {
		t.Errorf("a panic is not logged with its stack: %s", logged.String())
	}
}

func TestMalformedRequests(t *testing.T) {
	c := config()
	c.Metrics.MalformedRequests = &metrics.Counter{}
	s := New(c)
	s.Handle(Route{Method: "POST", Path: "/", Handler: text("read")})
	bubble.Test(t, func(t *testing.T) {
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			for _, test := range [][3]string{
				{"\x00\x01\r\n\r\n", "400", "not a valid HTTP/1.1 request"},
				{"\x00\x00\x00\x0b\x00\x12\x00\x00\x00\x00\x00\x01\x00\x01k", "400", "not a valid HTTP/1.1 request"}, // Kafka's ApiVersions
				{"GET / HTTP/1.1\r\nX: " + strings.Repeat("x", 5<<10) + "\r\n\r\n", "431", "larger than 4096 bytes"},
				{"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1025\r\n\r\n", "413", "larger than 1024 bytes"},
				{"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n123", "408", "within 1s"},
			} {
				response := exchange(t, pipes, test[0])
				if !strings.HasPrefix(response, "HTTP/1.1 "+test[1]) || !strings.Contains(response, test[2]) {
					t.Errorf("%.40q: %s", test[0], response)
				}
			}
		})
	})
	if got := c.Metrics.MalformedRequests.Value(); got != 5 {
		t.Errorf("%d malformed requests", got)
	}
}

func TestAppendString(t *testing.T) {
	for _, text := range []string{"", "a\"b\\c", "\x00\x1f\x7f\t\r\n", "grüße ☃ 😀", "<script>&"} {
		var back string
		if err := json.Unmarshal(AppendString(nil, text), &back); err != nil || back != text {
			t.Errorf("%q became %q, %v", text, back, err)
		}
	}
	if quoted := AppendString(nil, "a\xffb"); !utf8.Valid(quoted) {
		t.Errorf("%q", quoted)
	}
}
