package main

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stela-db/stela/tests/testbucket"
)

func TestHealthChecksTheBackupBucket(t *testing.T) {
	const always = 10_000
	fake := testbucket.NewFake(t)
	fake.Inject(http.MethodPut, always, testbucket.Fail(http.StatusForbidden, "AccessDenied"))
	c := newTestCluster(t, 1, "--backup", fake.URL("p"))
	c.Env = append(c.Env, fake.Env()...)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.expect(1, "", "cluster health", "node 1 is ready, but the backup")

	c.StopAll()
	fake.Heal()
	fake.Inject(http.MethodGet, always, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !r.URL.Query().Has("lifecycle") {
			next.ServeHTTP(w, r)
			return
		}
		fmt.Fprint(w, "<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>")
	})
	c.StartAll()
	s.expect(0, "", "cluster health --wait")
	s.await("cluster health", "the backup is at risk")
}
