package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestConfirmRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a node and a service as processes")
	}
	s := newShop(t, 1)
	s.cluster.StartAll()
	stela := func(args ...string) {
		t.Helper()
		args = append(args, "--brokers", s.cluster.Kafka(1), "--http", s.cluster.HTTP(1))
		if out, err := exec.CommandContext(t.Context(), binary("stela"), args...).CombinedOutput(); err != nil {
			t.Fatalf("stela %v: %v: %s", args, err, out)
		}
	}
	expect := func(line string, wantStatus int, want string) {
		t.Helper()
		if out, problem, status := s.run(strings.Fields(line)...); status != wantStatus || !strings.Contains(out+problem, want) {
			t.Fatalf("shop %s: status %d: %s%s", line, status, out, problem)
		}
	}
	const topic, confirm = "inventory-events", "confirm-restore --topic inventory-events"
	s.up("inventory")
	testcluster.Stop(t, s.roles["inventory"])
	backup := filepath.Join(s.dir, "backup")
	stela("backup", "create", backup)
	stela("topic", "delete", topic)
	expect(confirm, 1, "stela topic restore")
	stela("topic", "restore", topic, "--as", topic, "--from", backup)
	s.check(os.RemoveAll(s.data()))

	expect("up --role inventory", 1, confirm)
	expect("confirm-restore --topic inventory", 2, "name the topic of a service's events")
	expect(confirm, 0, topic)
	s.up("inventory")
}
