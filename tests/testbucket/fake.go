package testbucket

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// A Fault serves a request in place of the server, which it may call.
type Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// A Fake is a bucket in memory. It checks the access key of a request, but not its signature.
type Fake struct {
	Bucket
	server http.Handler

	mu     sync.Mutex         // guards faults
	faults map[string][]Fault // for the next requests, by method
}

// NewFake starts a fake.
func NewFake(t testing.TB) *Fake {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket(Name); err != nil {
		t.Fatal(err)
	}
	f := &Fake{server: gofakes3.New(backend).Server(), faults: map[string][]Fault{}}
	listener := httptest.NewServer(http.HandlerFunc(f.serve))
	t.Cleanup(func() {
		listener.CloseClientConnections() // This ends the requests that stall.
		listener.Close()
	})
	f.Endpoint = listener.URL
	return f
}

// Inject applies a fault to the next count requests with an HTTP method, after the faults that are
// already waiting. A listing is a GET.
func (f *Fake) Inject(method string, count int, fault Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for range count {
		f.faults[method] = append(f.faults[method], fault)
	}
}

// Heal drops the faults that no request has met, and returns their number.
func (f *Fake) Heal() (unused int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, faults := range f.faults {
		unused += len(faults)
	}
	clear(f.faults)
	return unused
}

func (f *Fake) nextFault(method string) Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	faults := f.faults[method]
	if len(faults) == 0 {
		return None
	}
	f.faults[method] = faults[1:]
	return faults[0]
}

func (f *Fake) serve(w http.ResponseWriter, r *http.Request) {
	fault := Fail(http.StatusForbidden, "InvalidAccessKeyId")
	if strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/") {
		fault = f.nextFault(r.Method)
	}
	fault(w, r, f.server)
}

// None lets a request pass, so that a later one meets the next fault.
func None(w http.ResponseWriter, r *http.Request, server http.Handler) { server.ServeHTTP(w, r) }

// Fail responds with an error of S3. The request has no effect.
func Fail(status int, code string) Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	}
}

// LoseResponse carries a request out, and closes the connection instead of responding.
func LoseResponse(w http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(httptest.NewRecorder(), r)
	if connection, _, err := http.NewResponseController(w).Hijack(); err == nil {
		_ = connection.Close() // The client is meant to see a broken connection.
	}
}

// Stall calls began, and does not respond until the client gives up. The request has no effect.
func Stall(began func()) Fault {
	return func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body) // Only then does the server watch the connection.
		began()
		<-r.Context().Done()
	}
}

// StallBody is like Stall, but first sends half of the response.
func StallBody(began func()) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		TruncateBody(w, r, server)
		_ = http.NewResponseController(w).Flush() // After an error the request's context ends.
		Stall(began)(w, r, server)
	}
}

// TruncateBody closes the connection after half of the response's body.
func TruncateBody(w http.ResponseWriter, r *http.Request, server http.Handler) {
	respondChanged(w, r, server, func(body []byte) []byte { return body[:len(body)/2] })
}

// DamageBody flips a bit in the middle of the response's body.
func DamageBody(w http.ResponseWriter, r *http.Request, server http.Handler) {
	respondChanged(w, r, server, flipBit)
}

// DamageUpload flips a bit in the middle of the request's body.
func DamageUpload(w http.ResponseWriter, r *http.Request, server http.Handler) {
	body, _ := io.ReadAll(r.Body) // The server rejects a body that is too short.
	r.Body = io.NopCloser(bytes.NewReader(flipBit(body)))
	server.ServeHTTP(w, r)
}

func flipBit(body []byte) []byte {
	if len(body) > 0 {
		body[len(body)/2] ^= 1
	}
	return body
}

// respondChanged sends the headers of the true response, including its length, with another body.
func respondChanged(w http.ResponseWriter, r *http.Request, server http.Handler, change func([]byte) []byte) {
	response := httptest.NewRecorder()
	server.ServeHTTP(response, r)
	maps.Copy(w.Header(), response.Header())
	w.Header().Set("Content-Length", strconv.Itoa(response.Body.Len()))
	w.WriteHeader(response.Code)
	_, _ = w.Write(change(response.Body.Bytes())) // The client may have given up.
}
