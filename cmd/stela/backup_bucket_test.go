package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testbucket"
	"github.com/stela-db/stela/tests/testcluster"
)

const everyRequest = 10_000

// backedUpNode starts a node whose backup is in a bucket.
func backedUpNode(t *testing.T, fake *testbucket.Fake) *testcluster.Cluster {
	for _, variable := range fake.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	// A process would report this machine's disk first if it is nearly full.
	data := t.TempDir()
	return testcluster.Embedded(t, 1, func(config *server.Config) {
		config.Storage, config.Data, config.Backup.Location = testcluster.RealDisk(), data, fake.URL("p")
	})
}

func TestOnlyAWrongSetupHoldsUpRestarts(t *testing.T) {
	fake := testbucket.NewFake(t)
	c := backedUpNode(t, fake)
	defer fake.Heal() // A node that stops uploads a last point.
	s := shellAt(t, c)
	restartWith := func(fault testbucket.Fault) {
		fake.Heal()
		c.StopAll()
		fake.Inject(http.MethodPut, everyRequest, fault)
		c.StartAll()
	}
	s.expect(0, "", "cluster health --wait")

	restartWith(testbucket.Fail(http.StatusForbidden, "AccessDenied"))
	s.await("cluster health", "node 1 is ready, but the backup rejects")
	s.expect(1, "", "cluster health", "do not stop another node yet")

	restartWith(testbucket.Fail(http.StatusServiceUnavailable, "ServiceUnavailable"))
	s.expect(0, "", "cluster health --wait")
}

func TestHealthChecksTheBackupBucket(t *testing.T) {
	fake := testbucket.NewFake(t)
	fake.Inject(http.MethodGet, everyRequest, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !r.URL.Query().Has("lifecycle") {
			next.ServeHTTP(w, r)
			return
		}
		fmt.Fprint(w, "<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>")
	})
	s := shellAt(t, backedUpNode(t, fake))
	s.expect(0, "", "cluster health --wait")
	s.await("cluster health", "the backup is at risk")
}
