// Package testregistry stands for an external registry. It replays what Karapace 3.15 responded and
// Confluent's serializers wrote for the values in tests/serializers/decoding.py.
package testregistry

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

//go:embed testdata/karapace.json
var recording []byte

// A Record has the bytes of a serializer, and the JSON of its input.
type Record struct {
	Topic              string // avro, protobuf or json
	Key, Value         []byte
	KeyJSON, ValueJSON string
}

// A Registry serves the recorded responses, as a handler or as a transport.
type Registry struct {
	Records   []Record
	Responses map[string]json.RawMessage // by path
	Requests  atomic.Int64
	Hangs     atomic.Bool // Requests get no response.
}

// New returns a registry with the recording.
func New(t testing.TB) *Registry {
	t.Helper()
	r := &Registry{}
	if err := json.Unmarshal(recording, r); err != nil || len(r.Records) == 0 {
		t.Fatalf("the recording has no records: %v", err)
	}
	return r
}

// ServeHTTP implements http.Handler.
func (r *Registry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.Requests.Add(1)
	if r.Hangs.Load() {
		<-request.Context().Done()
	} else if body, ok := r.Responses[request.URL.EscapedPath()]; ok {
		w.Write(body)
	} else {
		http.NotFound(w, request)
	}
}

// RoundTrip implements http.RoundTripper without a network, so it works in virtual time.
func (r *Registry) RoundTrip(request *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	r.ServeHTTP(recorder, request)
	if err := request.Context().Err(); err != nil {
		return nil, err
	}
	return recorder.Result(), nil
}
