package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testregistry"
)

// awaitedURLs has the URLs that a reader waits for after starting a program in the background.
var awaitedURLs = map[string]string{
	"bin/stela cluster up &":   ":9644/health/ready :9645/health/ready :9646/health/ready",
	"bin/shop up &":            ":8088/readyz",
	"stela serve &":            ":9644/health/ready",
	"stela serve --secure &":   ":9644/health/ready",
	"shop up --psp-delay 3s &": ":8088/readyz",
	"./courses &":              ":8080/readyz",
	"./courses --listen 127.0.0.1:8081 --data ./second &": ":8081/readyz",

	"stela serve --data stela-data &":                                            ":9644/health/ready",
	"stela serve --tier history &":                                               ":9644/health/ready",
	"stela serve --schema-registry http://localhost:8081 &":                      ":9644/health/ready",
	"stela serve --data restored --kafka 127.0.0.1:9093 --http 127.0.0.1:9645 &": ":9645/health/ready",
}

// isolate has the arguments with which unshare runs a script in its own network, and ends all its processes afterwards.
var isolate = []string{"--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "bash", "-euc"}

// TestStartPages runs the sh blocks of the pages for newcomers in a copy of the repository, and compares
// the output where a page shows it. The commands use the default ports, so they get a network of
// their own, in which they cannot reach the developer's nodes. TestMigration runs docs/migrating.md.
func TestStartPages(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs the demo and the tutorial; part of `make long`")
	}
	requireNamespaces(t)
	clone := t.TempDir()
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
			// Below another make, the page's make would print its directory into the output of `make env`.
			runPage(t, readPage(t, page), clone, "DEMOFLAGS=--exit", "GOPROXY=off", "GONOSUMDB=*", "MAKELEVEL=", "MAKEFLAGS=")
		})
	}
}

// TestFirstExamples runs the commands with which the task pages begin. tests/charttest runs those of docs/kubernetes.md.
func TestFirstExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("needs user namespaces; part of `make long`")
	}
	requireNamespaces(t)
	const (
		strictCurl = "```sh\ncurl() { command curl --fail --silent --show-error \"$@\"; }\n```\n"
		node       = "```sh\nstela serve &\n```\n"
	)
	for _, example := range []struct{ page, setup, until, prints string }{
		{"streams.md", node, "## Append", `{"amount":5}`},
		{"records.md", node, "## Reset a group's offsets", "/cart"},
		{"queues.md", node, "## Deliveries", "to nobody"},
		{"erasure.md", node, "## Forget a person", "stela.stream.truncated"},
		{"troubleshooting.md", node, "## A client cannot connect", "IN-SYNC"},
		{"kafka-clients.md", node, "## Choose the settings", ""}, // The page shows the output.
		{"backup.md", node + "```sh\nstela topic create saved-topic >/dev/null 2>&1\n```\n", "## Back up continuously", "saved-topic"},
		{"schemas.md", node + avroOrder(t), "## Connect to an external registry", `\"customer\":{\"name\":\"Ada\"}`},
		{"schema-registry.md", node, "## Connect a serializer", "BACKWARD_TRANSITIVE"},
		{"operations.md", "", "### Serve other machines", "IN-SYNC"},
		{"tiering.md", "", "## Set it up", "an old click"},
		{"security.md", "", "## Secure three nodes", "PARTITIONS"},
		{"shop/README.md", "", "### Break it and rebuild it", "SHIPPED"},
	} {
		t.Run(example.page, func(t *testing.T) {
			text, _, found := strings.Cut(readPage(t, "docs/"+example.page), "\n"+example.until+"\n")
			if !found {
				t.Fatalf("the page has no heading %q", example.until)
			}
			out := runPage(t, strictCurl+example.setup+text, t.TempDir(), "PATH="+filepath.Dir(binary())+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+t.TempDir())
			if !strings.Contains(out, example.prints) {
				t.Errorf("the commands did not print %s:\n%s", example.prints, out)
			}
		})
	}
}

// avroOrder returns a block that writes an order of Ada's and stops the node. It then serves a registry's
// recorded responses inside the page's network, which a server in this process could not reach.
func avroOrder(t *testing.T) string {
	t.Helper()
	registry, s := testregistry.New(t), newShell(t)
	responses, err := json.Marshal(registry.Responses)
	if err != nil {
		t.Fatal(err)
	}
	order := s.write("order", strings.Replace(string(registry.Records[0].Value), "\x08Zoë", "\x06Ada", 1)) // Avro doubles the length.
	server := s.write("registry.cjs", `const responses = `+string(responses)+`
		require('http').createServer((request, response) => {
			const body = responses[request.url.split('?')[0]]
			response.writeHead(body ? 200 : 404).end(JSON.stringify(body))
		}).listen(8081, '127.0.0.1')`)
	return "```sh\n" + fmt.Sprintf(`kcat -b 127.0.0.1:9092 -P -t orders '%s'; kill $!; wait $!
		node '%s' &
		until curl -o /dev/null 127.0.0.1:8081/schemas/ids/2; do kill -0 $!; sleep 0.1; done`, order, server) + "\n```\n"
}

func requireNamespaces(t *testing.T) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "unshare", append(isolate, "ip link set lo up && which kcat curl node")...).CombinedOutput(); err != nil {
		complain := t.Skipf
		if os.Getenv("CI") == "true" {
			complain = t.Fatalf
		}
		complain("NOT TESTED: this needs user namespaces, ip, kcat, curl and Node.js: %v: %s", err, out)
	}
}

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// runPage runs the sh blocks of a text in dir. It compares the output that the text shows, and returns the rest.
func runPage(t *testing.T, text, dir string, environment ...string) string {
	t.Helper()
	script, shown := scriptOf(t, text, t.TempDir())
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", append(isolate, script)...)
	cmd.Dir = dir
	cmd.Env = append(process.Environment(), "TMPDIR="+t.TempDir())
	cmd.Env = append(cmd.Env, environment...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for file, want := range shown {
		if got, err := os.ReadFile(file); err != nil || strings.TrimSpace(string(got)) != strings.TrimSpace(want) {
			t.Errorf("the page shows\n%s\nbut the commands printed\n%s%v", want, got, err)
		}
	}
	return string(out)
}

// scriptOf joins the sh blocks of a page. If a plain block follows one, the script writes the output to
// a file in dir, and shown has the text of that block under the file's path.
func scriptOf(t *testing.T, text, dir string) (script string, shown map[string]string) {
	t.Helper()
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)\n```\n(?:\n```\n(.*?)\n```\n)?").FindAllStringSubmatch(text, -1)
	if len(blocks) == 0 {
		t.Fatal("the page has no commands")
	}
	shown = map[string]string{}
	lines := []string{"ip link set lo up", `trap 'echo "failed: $BASH_COMMAND"' ERR`}
	for i, block := range blocks {
		commands := regexp.MustCompile(`(?m)^make test .*$`).ReplaceAllString(block[1], "") // The gate runs it anyway.
		if block[2] != "" {
			file := filepath.Join(dir, fmt.Sprint("block", i))
			commands, shown[file] = fmt.Sprintf("{ %s\n} >'%s'", commands, file), block[2]
		}
		lines = append(lines, commands)
		if strings.HasSuffix(commands, "&") && awaitedURLs[commands] == "" {
			t.Fatalf("add to awaitedURLs what a reader waits for after: %s", commands)
		}
		host := "127.0.0.1"
		if strings.Contains(commands, "--secure") {
			host = "--cacert stela-data/certs/ca.pem https://127.0.0.1"
		}
		for url := range strings.FieldsSeq(awaitedURLs[commands]) {
			lines = append(lines, "until curl -sf -o /dev/null "+host+url+"; do kill -0 $!; sleep 0.1; done")
		}
	}
	return strings.Join(lines, "\n"), shown
}
