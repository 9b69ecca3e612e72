package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestOperatorSeesTheTier(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	location, export := filepath.Join(dir, "tier"), filepath.Join(dir, "export.jsonl")
	c := testcluster.New(t, 1, "--tier", location)
	c.StartAll()
	s := shellAt(t, c)
	s.expect(0, "", "topic create t -p 1 -c remote.storage.enable=true", "three quarters full", "deletes cold records after 168 hours")
	s.expect(0, "a\n", "produce t")
	s.await("topic list", "SIZE COLD t 1 1 69B 0B")
	if out := s.expect(0, "", "topic alter t -c retention.ms=-1 -c local.retention.ms=0 -c segment.ms=1"); strings.Contains(out, "warning") {
		t.Errorf("a complete set-up gets %s", out)
	}
	s.await("topic describe t", "size 0B local, 69B cold")
	s.expect(0, "", "topic export t "+export)

	if err := os.Rename(location, location+".away"); err != nil {
		t.Fatal(err)
	}
	s.expect(0, "b\n", "produce t")
	s.await("cluster health", "has a problem with the tier")
	s.expect(0, "", "cluster health", "safe true status degraded", "1 ready")

	plain := shellAt(t, testcluster.Embedded(t, 1))
	plain.expect(1, "", "topic import t "+export, "add -c remote.storage.enable=false")
	plain.expect(0, "", "topic import t "+export+" -c remote.storage.enable=false")
	plain.expect(0, "", "topic list", "SIZE t 1 1 69B")
}
