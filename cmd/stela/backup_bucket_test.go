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

func TestHealthChecksTheBackupBucket(t *testing.T) {
	const always = 10_000
	fake := testbucket.NewFake(t)
	fake.Inject(http.MethodPut, always, testbucket.Fail(http.StatusForbidden, "AccessDenied"))
	for _, variable := range fake.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	// A process would report this machine's disk first if it is nearly full.
	data := t.TempDir()
	c := testcluster.Embedded(t, 1, func(config *server.Config) {
		config.Storage, config.Data, config.Backup.Location = testcluster.RealDisk(), data, fake.URL("p")
	})
	s := shellAt(t, c)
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
