package tidy

import (
	"os/exec"
	"strings"
	"testing"
)

// A program that only talks to Stela must not link a node, not even through a shared package.
func TestLibrariesDoNotImportTheServer(t *testing.T) {
	const prefix = "github.com/stela-db/stela/"
	for _, library := range []string{"client", "services/framework"} {
		out, err := exec.Command("go", "list", "-deps", prefix+library).CombinedOutput()
		if err != nil || !strings.Contains(string(out), prefix+"client\n") {
			t.Fatalf("list the dependencies of %s: %v: %s", library, err, out)
		}
		for dependency := range strings.FieldsSeq(string(out)) {
			path, own := strings.CutPrefix(dependency, prefix)
			if top, _, _ := strings.Cut(path, "/"); own && (top == "server" || top == "log" || top == "replication") {
				t.Errorf("%s depends on %s", library, path)
			}
		}
	}
}
