package tidy

import (
	"os/exec"
	"slices"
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

// A program's go.sum also covers what the tests of the packages that it imports need.
func TestClientKeepsTheServerOutOfGoSum(t *testing.T) {
	list := func(arguments ...string) []string {
		t.Helper()
		out, err := exec.Command("go", append([]string{"list", "-deps", "-f", "{{.ImportPath}}"}, arguments...)...).Output()
		if err != nil {
			t.Fatalf("go list %v: %v", arguments, err)
		}
		return strings.Fields(string(out))
	}
	module := modulePath(t)
	own := slices.DeleteFunc(list(module+"/client/..."), func(path string) bool {
		return !within(path, module) || within(path, module+"/client/internal")
	})
	needed := list(append([]string{"-test"}, own...)...)
	if !slices.Contains(needed, "github.com/google/go-cmp/cmp") {
		t.Fatalf("the list lacks what only the tests import: %v", needed)
	}
	for _, library := range []string{"github.com/cockroachdb/pebble", "github.com/hashicorp/raft"} {
		if slices.ContainsFunc(needed, func(path string) bool { return within(path, library) }) {
			t.Errorf("the tests of the client need %s: move those that import the server to client/internal/clustertest", library)
		}
	}
}

// Only a program with a read model in PostgreSQL links the driver.
func TestProgramsDoNotLinkPgx(t *testing.T) {
	module := modulePath(t)
	out, err := exec.Command("go", "list", "-deps", module+"/cmd/stela", module+"/cmd/shop", module+"/services/framework").Output()
	if err != nil || strings.Contains(string(out), "github.com/jackc/") {
		t.Errorf("stela, shop or the framework depends on pgx, or cannot be listed: %v", err)
	}
}

// The shop embeds a node, so the server must not import the decoders either.
func TestOnlyStelaLinksTheDecoders(t *testing.T) {
	module := modulePath(t)
	out, err := exec.Command("go", "list", "-deps", module+"/cmd/shop", module+"/services/...", module+"/client/...").Output()
	for _, library := range []string{module + "/internal/schemas/formats", "github.com/bufbuild/"} {
		if err != nil || strings.Contains(string(out), library) {
			t.Errorf("the shop, a service or the client depends on %s, or cannot be listed: %v", library, err)
		}
	}
}

func TestLayersKeepProductAndTestsApart(t *testing.T) {
	for _, test := range []struct {
		pkg, imported string
		allowed       bool
	}{
		{"internal/recordline", "log/record", true},
		{"internal/recordline", "log", false},
		{"internal/testkit/testport", "tests/testcluster", false},
		{"cmd/stela", "tests/testcluster", false},
		{"server", "internal/testkit/testport", false},
		{"tests/testtier", "tests/testcluster", true},
	} {
		if got := mayImport(test.pkg, longest(layers, test.pkg), test.imported); got != test.allowed {
			t.Errorf("%s may import %s: got %t, want %t", test.pkg, test.imported, got, test.allowed)
		}
	}
}
