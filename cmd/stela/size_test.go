package main

import (
	"bytes"
	"os"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// If a program can call a method by its name, as a text/template does, the linker keeps all exported
// methods, which adds a fifth to the size. `go build -ldflags=-dumpdep` marks the culprit with
// <ReflectMethod>.
func TestLinkerDiscardsUnusedMethods(t *testing.T) {
	const used, unused = "cobra.(*Command).ExecuteC", "cobra.(*Command).SetUsageTemplate"
	for _, name := range []string{"stela", "shop"} {
		program, err := os.ReadFile(testprogram.Path(name))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(program, []byte(used)) {
			t.Errorf("%s does not name %s, so this test sees nothing", name, used)
		}
		if bytes.Contains(program, []byte(unused)) {
			t.Errorf("%s has the unused method %s", name, unused)
		}
	}
}
