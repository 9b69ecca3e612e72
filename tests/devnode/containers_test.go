package devnode

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

// published has the options of 'docker run' that publish the default ports. They are free, since with-podman
// gives the test a network of its own.
const published = " -p 127.0.0.1:9092:9092 -p 127.0.0.1:9644:9644 "

// tryScript runs a script in the repository's root, and returns its output.
func tryScript(ctx context.Context, script string) (string, error) {
	cmd := shell(ctx, os.TempDir(), "PATH=$0/compose/env/bin:$PATH\n"+script)
	cmd.Args, cmd.Dir = append(cmd.Args, *tools), "../.."
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func runScript(t *testing.T, script string) string {
	t.Helper()
	out, err := tryScript(bounded(t), script)
	must(t, err)
	return out
}

// awaitOutput repeats a script until its output contains want.
func awaitOutput(t *testing.T, script, want string) {
	t.Helper()
	testcluster.Eventually(t, script, func(ctx context.Context) error {
		if out, _ := tryScript(ctx, script); !strings.Contains(out, want) {
			return fmt.Errorf("got %q, want %q", out, want)
		}
		return nil
	})
}

func awaitHealthy(t *testing.T, container string) {
	t.Helper()
	awaitOutput(t, "docker inspect --format '({{.State.Health.Status}})' "+container, "(healthy)")
}

// checkPublishedPorts writes a record through the published ports, and expects the topic to have all of want then.
func checkPublishedPorts(t *testing.T, want ...string) {
	t.Helper()
	if status := request(t, http.MethodGet, "http://127.0.0.1:9644/v1/cluster"); status != http.StatusOK {
		t.Errorf("the HTTP port responds with %d", status)
	}
	ctx := bounded(t)
	cl := kafkaClient(t, "127.0.0.1:9092", kgo.ConsumeTopics("t"), kgo.DefaultProduceTopic("t"), kgo.UnknownTopicRetries(-1))
	defer cl.Close()
	must(t, cl.ProduceSync(ctx, kgo.KeyStringRecord("k", want[len(want)-1])).FirstErr())
	for _, value := range want {
		var records []*kgo.Record
		for len(records) == 0 {
			must(t, ctx.Err())
			records = cl.PollRecords(ctx, 1).Records()
		}
		if got := string(records[0].Value); got != value {
			t.Fatalf("read %q, want %q", got, value)
		}
	}
}

// TestContainers runs the commands of docs/install.md, and more with the image that they build.
func TestContainers(t *testing.T) {
	requireTools(t)
	if os.Getenv("STELA_TEST_PODMAN") == "" {
		t.Skip("runs only under with-podman, so that it cannot touch your containers; part of `make containers`")
	}
	manual := blocks(t, "install.md", "Containers")
	build, run, _ := strings.Cut(manual[0], "\n")
	runScript(t, build)
	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"one node", func(t *testing.T) { testOneNode(t, run) }},
		{"default command", testDefaultCommand},
		{"TLS", testHealthWithTLS},
		{"compose", func(t *testing.T) { testCompose(t, manual[1]) }},
		{"Testcontainers", testTestcontainers},
	} {
		t.Run(test.name, test.run)
		runScript(t, "docker rm --all --force --volumes --time 0")
	}
}

func testOneNode(t *testing.T, run string) {
	runScript(t, run)
	awaitHealthy(t, "stela")
	checkPublishedPorts(t, "first")
	if status := request(t, http.MethodPut, "http://127.0.0.1:9644/v1/cluster/advertised?kafka=localhost:9092"); status != http.StatusConflict {
		t.Errorf("changing the address of a node without --dev: status %d", status)
	}
	if status := runScript(t, "docker stop stela >/dev/null; docker wait stela"); status != "0" {
		t.Errorf("the node has exited with %s", status)
	}
	runScript(t, "docker rm stela\n"+run)
	awaitHealthy(t, "stela")
	checkPublishedPorts(t, "first", "second")
}

// testDefaultCommand follows the advice with which a container without flags exits.
func testDefaultCommand(t *testing.T) {
	out, err := tryScript(bounded(t), "docker run --rm"+published+"stela")
	advice := regexp.MustCompile(`add (.*) and either --secure or --insecure`).FindStringSubmatch(out)
	if err == nil || advice == nil {
		t.Fatalf("got %v, want flags in %q", err, out)
	}
	runScript(t, "docker run -d --name advised"+published+"stela serve --insecure "+advice[1])
	awaitHealthy(t, "advised")
	checkPublishedPorts(t, "first")
}

func testHealthWithTLS(t *testing.T) {
	runScript(t, `docker run -d --name secure --read-only -p 127.0.0.1:9092:9092 stela \
		serve --secure --client-certs required --kafka 0.0.0.0:9092,127.0.0.1:9092 --http 0.0.0.0:8443`)
	awaitHealthy(t, "secure")
	certs := t.TempDir()
	runScript(t, fmt.Sprintf("docker cp secure:/var/lib/stela/certs/. %s; stela --certs %[1]s -b 127.0.0.1:9092 topic create t", certs))
}

func testCompose(t *testing.T, commands string) {
	const compose = "docker compose -f packaging/compose.yaml "
	up, down, _ := strings.Cut(commands, "\n")
	runScript(t, up)
	checkPublishedPorts(t, "first")
	if out := runScript(t, compose+"exec -T stela-2 stela consume t --from-beginning --exit -b stela-1:29092"); !strings.Contains(out, "first") {
		t.Errorf("another container has read %q", out)
	}
	runScript(t, compose+"kill stela-3")
	checkPublishedPorts(t, "first", "second")
	runScript(t, compose+"stop stela-2 stela-3")
	awaitOutput(t, compose+"exec -T stela-1 stela ready", "the node is not ready")
	runScript(t, compose+"up --wait")
	checkPublishedPorts(t, "first", "second", "third")
	runScript(t, down)
	if left := runScript(t, "docker ps --all --quiet; docker volume ls --quiet --filter name=data"); left != "" {
		t.Errorf("left after 'down': %s", left)
	}
}

func testTestcontainers(t *testing.T) {
	// Both of these would pull an image.
	t.Setenv("TESTCONTAINERS_RYUK_DISABLED", "true")
	t.Setenv("TESTCONTAINERS_CHECKS_DISABLE", "true")
	runFixture(t, "Testcontainers", "StelaContainer.java", junit("StelaContainer", "ContainerTest"), " 1 tests successful")
	if left := runScript(t, "docker ps --all --quiet"); left != "" {
		t.Errorf("containers are left: %s", left)
	}
}
