package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRepairsAreCommands(t *testing.T) {
	t.Parallel()
	cold, copies := t.TempDir(), t.TempDir()
	c := newTestCluster(t, 1, "--tier", cold, "--backup", t.TempDir())
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.env["STELA_DELETE"], s.env["STELA_ACCEPT_LOSS"] = "true", "true" // Only the command line may accept a loss.
	s.expect(1, "", "tier adopt", "has not used a tier")
	s.expect(0, "", "topic create orders --partitions 1 -c remote.storage.enable=true -c local.retention.ms=0 -c segment.ms=1")
	s.expect(0, "first\n", "produce orders")
	s.await("tier verify", "slices 1,")

	s.expect(0, "", "backup create "+copies)
	chains, _ := filepath.Glob(copies + "/*")
	s.expect(2, "", "backup forget "+copies, "name of a chain")
	s.expect(1, "", "backup forget "+filepath.Base(chains[0]), "knows no chain")
	s.expect(2, "", "backup forget --with-slices "+filepath.Base(chains[0]), "needs LOCATION/CHAIN")
	s.expect(1, "", "backup forget "+chains[0], "add --delete")
	s.expect(0, "", "backup forget --delete "+chains[0], "deleted")
	s.expect(1, "", "backup list "+copies, "no backup")
	s.expect(0, "", "backup adopt", "already in use")

	files, _ := filepath.Glob(cold + "/shard-*/*/*")
	discard := "tier discard " + strings.TrimPrefix(files[0], cold+"/")
	s.expect(1, "", discard, "is intact")
	s.expect(1, "", "tier discard owners/", "no slice")
	if err := os.Truncate(files[0], 10); err != nil {
		t.Fatal(err)
	}
	s.expect(1, "", "tier adopt", "--accept-loss")
	s.expect(0, "", "tier adopt --accept-loss", "accepted losses 1")
	s.expect(0, "", discard, "discarded")
	s.expect(1, "", "tier verify", "orders 0 0 0 missing")
	c.StopAll()
	s.expect(0, "", "recover --accept-loss --data "+c.Directory(1)+" --tier "+cold, "stela tier adopt")
}

func TestUnitWaitsForRemoteMounts(t *testing.T) {
	unit, err := os.ReadFile("../../packaging/stela.service")
	_, after, _ := strings.Cut(string(unit), "\nAfter=")
	if after, _, _ = strings.Cut(after, "\n"); !strings.Contains(after, "remote-fs.target") {
		t.Errorf("the unit starts after %q: %v", after, err)
	}
}
