package blob

import (
	"net/http"
)

// SetTransport makes a bucket send all requests through a transport, also those for credentials.
func SetTransport(s Store, transport http.RoundTripper) { s.(*bucket).transport = transport }

// Impatient makes a bucket give up after its first attempts, for tests in real time.
func Impatient(s Store) Store {
	s.(*bucket).retryFor = 0
	return s
}
