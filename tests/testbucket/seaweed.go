package testbucket

import (
	"errors"
	"os"
	"testing"

	"github.com/stela-db/stela/internal/seaweed"
	"github.com/stela-db/stela/internal/testkit/testoutput"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// NewSeaweedFS starts SeaweedFS as a process. It skips the test with -short. If the program is missing,
// it skips the test too, or fails it in CI.
func NewSeaweedFS(t testing.TB) Bucket {
	t.Helper()
	bucket, _ := StartSeaweedFS(t)
	return bucket
}

// StartSeaweedFS is NewSeaweedFS for a test that kills and restarts the server.
func StartSeaweedFS(t testing.TB) (Bucket, *seaweed.Server) {
	t.Helper()
	if testing.Short() {
		t.Skip("NOT TESTED with -short: no real S3 server is used; `make soak` does that")
	}
	output := &testoutput.Buffer{}
	server := &seaweed.Server{Dir: t.TempDir(), Port: testport.Reserve(t, seaweed.Ports), Bucket: Name, Output: output}
	t.Cleanup(func() {
		if server.Kill(); t.Failed() {
			t.Logf("end of the output of SeaweedFS:\n%s", output.Tail(40))
		}
	})
	if err := server.Start(t.Context()); errors.Is(err, seaweed.ErrNotInstalled) && os.Getenv("CI") != "true" {
		t.Skipf("NOT TESTED: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	return Bucket{Endpoint: "http://" + server.Address()}, server
}
