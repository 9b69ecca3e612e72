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
	"time"

	"github.com/stela-db/stela/internal/process"
)

// awaitedURLs has the URLs that a reader waits for after starting a program in the background.
var awaitedURLs = map[string]string{
	"bin/stela cluster up &": ":9644/health/ready :9645/health/ready :9646/health/ready",
	"bin/shop up &":          ":8088/readyz",
	"stela serve &":          ":9644/health/ready",
	"./courses &":            ":8080/readyz",
	"./courses --listen 127.0.0.1:8081 --data ./second &": ":8081/readyz",
}

// TestStartPages runs the sh blocks of the pages for newcomers in a copy of the repository, and compares
// the output where a page shows it. The commands use the default ports, so they get a network of
// their own, in which they cannot reach the developer's nodes. TestMigration runs docs/migrating.md.
func TestStartPages(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs the demo and the tutorial; part of `make long`")
	}
	isolate := []string{"--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "bash", "-euc"}
	if out, err := exec.Command("unshare", append(isolate, "ip link set lo up && which kcat curl")...).CombinedOutput(); err != nil {
		complain := t.Skipf
		if os.Getenv("CI") == "true" {
			complain = t.Fatalf
		}
		complain("NOT TESTED: this needs user namespaces, ip, kcat and curl: %v: %s", err, out)
	}
	clone, outputs := t.TempDir(), t.TempDir()
	copying := exec.Command("bash", "-euc", `git ls-files -z --cached --others --exclude-standard | tar --null -T - --ignore-failed-read -c | tar -x -C "$0"`, clone)
	copying.Dir = "../.."
	if out, err := copying.CombinedOutput(); err != nil {
		t.Fatalf("copy the repository: %v: %s", err, out)
	}
	// The tutorial runs `go mod tidy` without a network, which also needs the modules of its dependencies' tests.
	if out, err := exec.Command("go", "-C", filepath.Join(clone, "examples"), "mod", "tidy").CombinedOutput(); err != nil {
		t.Fatalf("download the modules: %v: %s", err, out)
	}
	for _, page := range []string{"README.md", "docs/install.md", "docs/event-sourcing.md"} {
		t.Run(filepath.Base(page), func(t *testing.T) {
			script, shown := scriptOf(t, filepath.Join(clone, page), outputs)
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, "unshare", append(isolate, script)...)
			cmd.Dir = clone
			cmd.Env = append(process.Environment(), "DEMOFLAGS=--exit", "GOPROXY=off", "GONOSUMDB=*", "TMPDIR="+t.TempDir())
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			for file, want := range shown {
				if got, err := os.ReadFile(file); err != nil || strings.TrimSpace(string(got)) != strings.TrimSpace(want) {
					t.Errorf("the page shows\n%s\nbut the commands printed\n%s%v", want, got, err)
				}
			}
		})
	}
}

// scriptOf joins the sh blocks of a page. If a plain block follows one, the script writes the output to
// a file in dir, and shown has the text of that block under the file's path.
func scriptOf(t *testing.T, page, dir string) (script string, shown map[string]string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)\n```\n(?:\n```\n(.*?)\n```\n)?").FindAllStringSubmatch(string(text), -1)
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands", page)
	}
	shown = map[string]string{}
	lines := []string{"ip link set lo up", `trap 'echo "failed: $BASH_COMMAND"' ERR`}
	for i, block := range blocks {
		commands := regexp.MustCompile(`(?m)^make test .*$`).ReplaceAllString(block[1], "") // The gate runs it anyway.
		if block[2] != "" {
			file := filepath.Join(dir, fmt.Sprint(filepath.Base(page), i))
			commands, shown[file] = fmt.Sprintf("{ %s\n} >'%s'", commands, file), block[2]
		}
		lines = append(lines, commands)
		if strings.HasSuffix(commands, "&") && awaitedURLs[commands] == "" {
			t.Fatalf("add to awaitedURLs what a reader waits for after: %s", commands)
		}
		for url := range strings.FieldsSeq(awaitedURLs[commands]) {
			lines = append(lines, "until curl -sf -o /dev/null 127.0.0.1"+url+"; do kill -0 $!; sleep 0.1; done")
		}
	}
	return strings.Join(lines, "\n"), shown
}
