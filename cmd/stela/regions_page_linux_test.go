package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stela-db/stela/internal/process"
)

// TestRegionsPage follows docs/regions.md on three secured nodes, each in a network namespace of its own.
// The script does what the page says in prose, and must use every block. It restarts the nodes as the packaged unit says.
func TestRegionsPage(t *testing.T) {
	if testing.Short() {
		t.Skip("needs user namespaces; part of `make long`")
	}
	t.Parallel()
	requireNamespaces(t)
	dir := t.TempDir()
	blocks := blocksByHeading(readPage(t, "docs/regions.md"))
	// The page sends its readers to this section for the writes that only the old nodes have.
	_, fenced, _ := strings.Cut(readPage(t, "docs/operations.md"), "\n### Salvage the writes of a fenced node\n")
	blocks["salvage"] = blocksByHeading("fenced\n" + fenced)["fenced-1"]
	if err := os.WriteFile(filepath.Join(dir, "stela.service"), []byte(readPage(t, "packaging/stela.service")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(dir, "blocks"), blocks); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", append(isolate, readPage(t, "cmd/stela/testdata/regions.bash"))...)
	cmd.Dir = dir
	cmd.Env = append(process.Environment(), "PATH="+filepath.Dir(binary())+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	for name := range blocks {
		if _, err := os.Stat(filepath.Join(dir, "used", name)); err != nil {
			t.Errorf("the script does not use the block %s", name)
		}
	}
}

// blocksByHeading returns the fenced blocks of a page without their indentation. The second block below
// the heading "Set up" has the name set-up-2.
func blocksByHeading(page string) fstest.MapFS {
	blocks, fenced := fstest.MapFS{}, regexp.MustCompile("(?ms)^( *)```\\w+\n(.*?)^ *```$")
	for section := range strings.SplitSeq(page, "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		for i, block := range fenced.FindAllStringSubmatch(section, -1) {
			name := fmt.Sprint(strings.ReplaceAll(strings.ToLower(heading), " ", "-"), "-", i+1)
			blocks[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll("\n"+block[2], "\n"+block[1], "\n"))}
		}
	}
	return blocks
}
