package app

import (
	"os/exec"
	"strings"
	"testing"
)

func TestNode(t *testing.T) {
	node := startStela(t)
	for _, line := range []string{"topic create ledger -c eventstore.enable=true", "stream append ledger ada --expect none --data 1"} {
		if out, err := exec.Command("stela", append(strings.Fields(line), "-b", node.Kafka, "--http", node.HTTP)...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
}
