package framework_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

type jar struct{ Beans int }

func jars(name string) *framework.Entity[jar] {
	c := framework.NewEntity[jar](name)
	framework.Event(c, "jar.filled", func(s *jar, e jar) { s.Beans += e.Beans })
	framework.Command(c, "fill", func(d *framework.Decider, s, e jar) error {
		if e.Beans < 0 {
			return errors.New("the handler has a bug")
		}
		if s.Beans+e.Beans > 10 {
			return framework.Refuse("full")
		}
		return d.Append(e)
	})
	return c
}

// runProgram returns the exit status and the output of a command line.
func runProgram(ctx context.Context, c framework.Component, args ...string) (int, string) {
	var out testcluster.Output
	getenv := func(variable string) string { return map[string]string{"JARS_PASSWORD": "secret"}[variable] }
	program := framework.Program{Name: "program", Out: &out, Err: &out, Getenv: getenv}
	if p, ok := c.(pantry); ok {
		return program.RunAll(ctx, "pantry", p.components, args), out.String()
	}
	return program.Run(ctx, c, args), out.String()
}

func wantRun(t *testing.T, name, line string, status int, text string) {
	t.Helper()
	wantRunOf(t, jars(name), line, status, text)
}

func wantRunOf(t *testing.T, c framework.Component, line string, status int, text string) {
	t.Helper()
	got, out := runProgram(t.Context(), c, strings.Fields(line)...)
	if got != status || !strings.Contains(out, text) || status != 0 && strings.Count(out, "\n") != 1 {
		t.Errorf("%s: status %d, want %d and %q in:\n%s", line, got, status, text, out)
	}
}

// serveComponent runs an instance until the test ends, and returns its address once it is ready.
func serveComponent(t *testing.T, c framework.Component, cluster *testcluster.Cluster, flags ...string) string {
	t.Helper()
	address, ended := testport.Address(t), make(chan struct{})
	args := append([]string{"--brokers", cluster.Kafka(1), "--http", cluster.HTTP(1), "--listen", address, "--data", t.TempDir()}, flags...)
	go func() {
		defer close(ended)
		if status, out := runProgram(t.Context(), c, args...); status != 0 {
			t.Errorf("status %d: %s", status, out)
		}
	}()
	t.Cleanup(func() { <-ended })
	caller := web.NewClient(address, nil, cluster.Security)
	defer caller.Close()
	testcluster.Eventually(t, "the service is ready", func(ctx context.Context) error {
		_, err := caller.Do(ctx, web.Call{Path: "/readyz"})
		return err
	})
	return address
}

func fillJar(stream, key, body string) web.Call {
	return web.Call{Method: http.MethodPost, Path: "/jars/" + stream + "/fill", Headers: map[string]string{"Idempotency-Key": key}, Body: []byte(body)}
}

func readJar(stream, token string) web.Call {
	return web.Call{Path: "/jars/" + stream, Headers: map[string]string{"Consistency-Token": token}}
}

func wantResponse(t *testing.T, caller *web.Client, call web.Call, status int, text string) (token string) {
	t.Helper()
	response, err := caller.Do(t.Context(), call)
	if response.Status != status || !strings.Contains(string(response.Body), text) {
		t.Errorf("%.60s %v: %d %s (%v), want %d with %q", call.Path, call.Headers, response.Status, response.Body, err, status, text)
	}
	return response.Headers["Consistency-Token"]
}

func TestProgramUsage(t *testing.T) {
	// Every line names a reserved port, so that a mistake that goes unnoticed reaches nothing else.
	closed := testport.Address(t)
	serve := fmt.Sprintf("--brokers %s --http %s --listen 127.0.0.1:0 --data %s ", closed, closed, t.TempDir())
	service := " --service " + closed
	for _, test := range []struct {
		line   string
		status int
		text   string
	}{
		{"--help", 0, "POST /my-jars/{id}/fill"},
		{"help", 0, "program rebuild --switch"},
		{"parked drop -h", 0, "--offset"},
		{"stauts" + service, 2, `no command "stauts"`},
		{serve + "status", 2, "a command comes before its flags"},
		{serve + "--data=", 2, "--data is empty"},
		{serve + "--listen 8080", 2, "not host:port"},
		{serve + "--log-level loud", 2, "log-level"},
		{serve + "--log-format xml", 2, "use text or json"},
		{serve + "-b=", 2, "is empty"},
		{"--help", 0, "  -b addresses"},
		{serve + "--user ann", 2, "set MY_JARS_PASSWORD"},
		{serve + "--user ann --token-file token", 2, "cannot be used together"},
		{serve + "--password-file password", 2, "need --user"},
		{serve + "--token-file " + filepath.Join(t.TempDir(), "none"), 2, "no such file"},
		{serve + "--certs " + t.TempDir(), 1, "stela cert"},
		{"status --data x" + service, 2, "not defined"},
		{"parked drop" + service, 2, "select the events"},
		{"parked drop --all --key a" + service, 2, "select the events"},
		{"parked drop --offset -1" + service, 2, "offset"},
		{"status" + service, 1, "start the service"},
	} {
		wantRun(t, "my-jars", test.line, test.status, test.text)
	}
}

func TestProgramServes(t *testing.T) {
	cluster := testcluster.Embedded(t, 1)
	address := serveComponent(t, jars("jars"), cluster)
	first, second := web.NewClient(address, nil), web.NewClient(serveComponent(t, jars("jars"), cluster), nil)
	defer first.Close()
	defer second.Close()

	wantResponse(t, first, readJar("a", ""), 404, "no stream")
	token := wantResponse(t, first, fillJar("a", "1", `{"Beans":6}`), 200, `"duplicate":false`)
	if token == "" {
		t.Error("the response has no Consistency-Token")
	}
	// On a busy machine, the other instance may need longer than a read waits. It must never serve an older state.
	testcluster.Eventually(t, "the other instance has reached the token", func(ctx context.Context) error {
		response, err := second.Do(ctx, readJar("a", token))
		if response.Status == http.StatusServiceUnavailable {
			return err
		}
		if response.Status != http.StatusOK || !strings.Contains(string(response.Body), `{"Beans":6}`) {
			t.Errorf("the other instance responds with %d %s (%v)", response.Status, response.Body, err)
		}
		return nil
	})
	wantResponse(t, second, fillJar("a", "1", `{"Beans":6}`), 200, `"duplicate":true`)
	wantResponse(t, second, fillJar("a", "2", `{"Beans":6}`), 409, `"detail":"full"`)
	wantResponse(t, first, fillJar("%C3%A4%2Fb", "1", `{"Beans":1}`), 200, `"duplicate":false`)
	wantResponse(t, first, readJar("%C3%A4%2Fb", ""), 200, `{"Beans":1}`)

	wantResponse(t, first, fillJar("a", "", `{}`), 400, "Idempotency-Key")
	wantResponse(t, first, fillJar("a", strings.Repeat("k", 300), `{}`), 400, "at most")
	wantResponse(t, first, fillJar("a", "3", `{"Peas":1}`), 400, "Peas")
	wantResponse(t, first, fillJar("%FF", "3", `{}`), 400, "UTF-8")
	wantResponse(t, first, fillJar(strings.Repeat("s", 5000), "3", `{}`), 400, "at most")
	wantResponse(t, first, fillJar("a", "3", `{"Beans":-1}`), 500, "log says more")
	wantResponse(t, first, readJar("a", "nonsense"), 400, "Consistency-Token")
	wantResponse(t, first, readJar("a", "other:1"), 400, "Consistency-Token")
	wantResponse(t, first, readJar("a", "jars:1000"), 503, "beyond the end of its topic")

	service := " --service " + address
	wantRun(t, "jars", "status"+service, 0, "ready")
	wantRun(t, "jars", "rebuild"+service, 0, "rebuilt from 2 events: equal")
	wantRun(t, "pots", "rebuild"+service, 1, `is the service "jars"`)
	wantRun(t, "jars", fmt.Sprintf("--brokers %s --http %s --data %s --listen %s", cluster.Kafka(1), cluster.HTTP(1), t.TempDir(), address), 1, "--listen")

	log, err := client.New(cluster.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	unknown := client.Event{ID: "x", Type: "jar.broken", Source: event.Source("jars"), Time: time.Now(), Data: []byte("{}")}
	if _, err := log.Stream("jars", "a").Append(t.Context(), 0, unknown); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "the event is listed as parked", func(ctx context.Context) error {
		if _, out := runProgram(ctx, jars("jars"), "parked", "--service", address); !strings.Contains(out, "jar.broken") {
			return errors.New(out)
		}
		return nil
	})
	wantResponse(t, first, fillJar("a", "4", `{"Beans":1}`), 503, "problem:parked")
	wantRun(t, "jars", "parked replay"+service, 0, "0 replayed, 1 left")
	wantRun(t, "jars", "parked drop --key a"+service, 0, "1 dropped, 0 left")
	wantResponse(t, first, fillJar("a", "4", `{"Beans":1}`), 200, `"duplicate":false`)
}

// securedCluster returns a node that requires logins, the directory of its certificates, and an administrator.
func securedCluster(t *testing.T) (cluster *testcluster.Cluster, folder string, _ *kadm.Client) {
	folder = t.TempDir()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	cluster = testcluster.Embedded(t, 1, func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = folder, server.ClientCertsRequested, server.AuthRequired
	})
	certificates, err := client.ReadCertificates(folder)
	if err != nil {
		t.Fatal(err)
	}
	cluster.Security = client.Security{TLS: certificates}
	options, err := cluster.ClientConfig().KafkaOptions()
	if err != nil {
		t.Fatal(err)
	}
	kafka, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kafka.Close)
	return cluster, folder, kadm.NewClient(kafka)
}

func TestProgramChecksCallers(t *testing.T) {
	cluster, folder, admin := securedCluster(t)
	certificates := cluster.Security.TLS
	_, userErr := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	_, aclErr := admin.CreateACLs(t.Context(), kadm.NewACLs().Topics("jars").Allow("User:ann").AllowHosts().Operations(kadm.OpRead, kadm.OpAlter).ResourcePatternType(kadm.ACLPatternLiteral))
	if err := errors.Join(userErr, aclErr); err != nil {
		t.Fatal(err)
	}
	address := serveComponent(t, jars("jars"), cluster, "--certs", folder)

	withoutCertificate := certificates.Clone()
	withoutCertificate.GetClientCertificate = nil
	for _, test := range []struct {
		security    client.Security
		write, read int
	}{
		{cluster.Security, 200, 200},
		{client.Security{TLS: withoutCertificate, User: "ann", Password: "secret"}, 403, 200},
		{client.Security{TLS: withoutCertificate}, 401, 401},
	} {
		caller := web.NewClient(address, nil, test.security)
		wantResponse(t, caller, fillJar("a", "1", `{}`), test.write, "")
		wantResponse(t, caller, readJar("a", ""), test.read, "")
		caller.Close()
	}
	wantRun(t, "jars", "status --certs "+folder+" --service "+address, 0, "ready")
	wantRun(t, "jars", "status --user ann --certs "+folder+" --service "+address, 1, "403")

	// Each component of a program keeps its own permissions.
	shelved := pantry{components: append(newPantry().components, shelf("jars"), shelf("pots"))}
	shelved.components = append(append(shelved.components, framework.Middleware(allowPages)), pantryRoutes()...)
	address = serveComponent(t, shelved, cluster, "--certs", folder)
	shared := web.NewClient(address, nil, client.Security{TLS: withoutCertificate, User: "ann", Password: "secret"})
	defer shared.Close()
	for path, status := range map[string]int{
		"/jars/a": 200, "/pots/a": 403, "/jars-shelf/by-beans/all": 200, "/pots-shelf/by-beans/all": 403,
		"/jars/a?component=pots": 404, "/readyz?component=pots": 200,
		"/count/jars/a": 200, "/count/pots/a": 403,
		"/metrics": 403, "/ops/status": 403, "/ops/parked?component=jars": 403,
	} {
		wantResponse(t, shared, web.Call{Path: path}, status, "")
	}
	// Alter on a service's topic is enough to change its own parked events. A read model has no topic.
	for component, status := range map[string]int{"jars": 200, "pots": 403, "jars-shelf": 403} {
		wantResponse(t, shared, web.Call{Method: "POST", Path: "/ops/parked/replay?component=" + component}, status, "")
		wantResponse(t, shared, web.Call{Method: "POST", Path: "/ops/parked/drop?component=" + component, Body: framework.ParkedChoice{All: true}}, status, "")
	}
	wantResponse(t, shared, fillJar("a", "2", `{}`), 403, "")
	wantResponse(t, shared, commandCall("/seven/b", "1", ""), 403, "")
	stranger := web.NewClient(address, nil, client.Security{TLS: withoutCertificate})
	defer stranger.Close()
	wantResponse(t, stranger, commandCall("/seven/b", "1", ""), 401, "")
	wantResponse(t, stranger, preflight("/seven/b"), 204, "")
	wantResponse(t, stranger, commandCall("/hook/b", "1", ""), 201, "")

	// With personal fields, a reader also needs the key topic.
	labelled, ann := jars("jars"), client.Security{TLS: withoutCertificate, User: "ann", Password: "secret"}
	framework.Command(labelled, "label", func(*framework.Decider, jar, personal.Value[string]) error { return nil })
	caller := web.NewClient(serveComponent(t, labelled, cluster, "--certs", folder, "--key-topic", "jar-keys"), nil, ann)
	defer caller.Close()
	wantResponse(t, caller, readJar("a", ""), 403, "jar-keys")
	keys := personal.NewKeys(connect(t, client.Config{HTTP: cluster.HTTPAddresses(), Security: ann}), "jar-keys")
	if err := keys.Forget(t.Context(), "bob", nil); !errors.Is(err, personal.ErrNotPermitted) {
		t.Errorf("forget without a permission: %v", err)
	}
}

func TestProgramNeedsInsecureBeyondLoopback(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	defer taken.Close()
	// Only the lower-case name counts as loopback, so this address is checked like a public one without being one.
	address := strings.Replace(taken.Addr().String(), "127.0.0.1", "LOCALHOST", 1)
	closed := testport.Address(t)
	serve := fmt.Sprintf("--brokers %s --http %s --listen %s --data %s", closed, closed, address, t.TempDir())
	wantRun(t, "jars", serve, 1, "does not require TLS and a login; use --certs and a login on a secured cluster, or add --insecure")
	wantRun(t, "jars", serve+" --insecure", 1, "choose another address")
}
