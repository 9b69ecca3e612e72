package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestTierIsVerifiedRepairedAndRestored(t *testing.T) {
	t.Parallel()
	cold, copies := filepath.Join(t.TempDir(), "cold"), t.TempDir()
	c := newTestCluster(t, 1, "--tier", cold)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s.expect(0, "", "topic create orders --partitions 1 -c remote.storage.enable=true -c local.retention.ms=0 -c segment.ms=1")
	early := t.TempDir()
	s.expect(0, "", "backup create "+early)
	s.expect(0, "first\n", "produce orders")
	testcluster.Eventually(t, "a slice", func(context.Context) error {
		if output, _ := s.run("", "tier verify"); !strings.Contains(output, " 1, ") {
			return errors.New(output)
		}
		return nil
	})
	s.expect(1, "", "backup create "+cold, "within a cluster's tier")
	s.expect(0, "", "backup create "+copies)
	s.expect(0, "", "backup verify "+copies, "works")

	files, err := filepath.Glob(cold + "/shard-*/*/*.records")
	must(err)
	object, err := os.ReadFile(files[0])
	must(err)
	object[0]++
	must(os.WriteFile(files[0], object, 0o600))
	repair := "tier verify --repair-from " + copies + " --tier "
	s.expect(0, "", "tier verify --quick")
	s.expect(1, "", "tier verify", "orders 0 0 0 damaged")
	s.expect(2, "", "tier verify --tier "+cold, "needs both")
	s.expect(1, "", repair+t.TempDir(), "lacks owners/")
	s.expect(0, "", repair+cold, "repaired 1")
	must(os.Rename(cold, cold+".lost"))
	s.expect(1, "", "tier verify", "missing owners/", "orders 0 0 0 missing")
	s.expect(1, "", repair+filepath.Dir(cold), "already holds")
	s.expect(1, "", repair+t.TempDir(), "does not see")
	s.expect(1, "", "tier verify --repair-from "+early+" --tier "+cold, "stela topic restore")
	s.expect(0, "", repair+cold, "repaired 1")
	s.expect(0, "", "topic restore orders --from "+copies)
	c.wantRecords("orders-restored", 1)

	c.StopAll()
	s.expect(1, "", "recover --data "+c.Directory(1), "with --tier")
	s.expect(0, "", "recover --data "+c.Directory(1)+" --tier "+cold, "nothing is missing")
	must(os.RemoveAll(c.Directory(1)))
	restore := "restore --from " + copies + " --data " + c.Directory(1)
	s.expect(1, "", restore, "with --tier")
	s.expect(1, "", restore+" --tier "+copies+"/cold", "overlap")
	s.expect(1, "", restore+" --tier "+cold, "already holds")
	s.expect(1, "", restore+" --tier "+cold+"/new/tier", "within a cluster's tier")
	files, err = filepath.Glob(copies + "/*/slices/*")
	must(err)
	must(os.Truncate(files[0], 20))
	s.expect(1, "", restore+" --tier "+t.TempDir(), "--repair-from OLD_TIER")
	s.expect(1, "", "backup verify "+copies+" --repair-from "+t.TempDir(), "repaired 0", "the tier has no intact")
	s.expect(0, "", "backup verify "+copies+" --repair-from "+cold, "repaired 1", "works")
	s.expect(0, "", "restore --from "+copies+" --data "+t.TempDir()+" --tier "+cold+"&2", `--tier "`+cold+`&2"`)
	must(os.RemoveAll(cold))
	s.expect(0, "", restore+" --tier "+cold, "--tier "+cold)
	c.StartAll()
	c.wantRecords("orders", 1)
	s.expect(0, "", "tier verify", "slices 1,")
	s.expect(0, "", "cluster health --wait")
	c.StopAll()
	must(os.RemoveAll(cold))
	c.StartAll()
	s.expect(1, "", "cluster health --wait --timeout 3s", "has not found its tier")
}
