package blob

import (
	"context"
	"net/http"
	"time"
)

// SetTransport makes a bucket send all requests through a transport, also those for credentials.
func SetTransport(s Store, transport http.RoundTripper) { s.(*bucket).transport = transport }

// Impatient makes a bucket give up after its first attempts, for tests in real time.
func Impatient(s Store) Store {
	s.(*bucket).retryFor = 0
	return s
}

// RenewKeysNow makes the next request search for keys, although the bucket's keys stay valid.
func RenewKeysNow(s Store) {
	b := s.(*bucket)
	b.keys.searchedAt, b.keys.renewAt = time.Time{}, time.Now()
}

// RunCredentialProcess returns the error of a credential_process.
func RunCredentialProcess(ctx context.Context, command string) error {
	_, err := (&credentialProcess{command}).Retrieve(ctx)
	return err
}
