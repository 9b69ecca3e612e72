package endurance

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	repository = "../../"
	// patience only turns a hang into a failure.
	patience = 5 * time.Minute
	// smallCaches lets a service's caches fill early. It is far above their use, so it hides no leak.
	smallCaches = "GOMEMLIMIT=200MiB"
)

// A site is the cluster with all its clients' processes.
type site struct {
	t        *testing.T
	began    time.Time
	previous string // the directory with the previous release
	nodes    [3]*node
	clients  []*program
	config   client.Config // of the user "app"
	// discardStates has what the clients' operators do after a restore.
	discardStates []func()
	usage         map[series][]float64
}

// A program is a process that can be started again. Only the test's goroutine uses it.
type program struct {
	process.Config

	name    string
	spared  bool // from kills
	running *process.Process
}

type node struct {
	*program

	number            int
	kafka, http, raft *relay
}

func startSite(t *testing.T) *site {
	s := &site{t: t, previous: testprogram.Previous(t), began: time.Now(), usage: map[series][]float64{}}
	if *folder == "" {
		*folder = t.TempDir()
	}
	var peers []string
	for i := range s.nodes {
		n := &node{number: i + 1, kafka: newRelay(t), http: newRelay(t), raft: newRelay(t)}
		n.program = s.newProgram(fmt.Sprint("node-", n.number), filepath.Join(s.previous, "stela"))
		n.spared, s.nodes[i] = i == 0, n
		peers = append(peers, fmt.Sprint(n.number, "=", n.raft.address))
		s.config.Brokers, s.config.HTTP = append(s.config.Brokers, n.kafka.address), append(s.config.HTTP, n.http.address)
	}
	s.stela("cert", "--node", "1=127.0.0.1", "--node", "2=127.0.0.1", "--node", "3=127.0.0.1", "--node", "4=127.0.0.1")
	s.stela("cert", "--service", "127.0.0.1")
	for _, n := range s.nodes {
		s.startNode(n, "--peers", strings.Join(peers, ","))
	}
	s.awaitHealth()
	s.addUser()
	return s
}

func (s *site) addUser() {
	password := rand.Text()
	s.check(os.WriteFile(path("password"), []byte(password), 0o600))
	s.check(os.Mkdir(path("app-certs"), 0o700))
	for _, file := range []string{"ca.pem", "service.pem"} {
		s.check(os.Link(path("certs", file), path("app-certs", file)))
	}
	s.stela("user", "set", "app", "--new-password", path("password"))
	s.stela("acl", "allow", "app", "all", "--topic", "*", "--group", "*", "--transactional-id", "*")
	s.stela("acl", "allow", "app", "describe", "alter", "--cluster")
	certificates, err := client.ReadCertificates(path("app-certs"))
	s.check(err)
	s.config.Security = client.Security{TLS: certificates, User: "app", Password: password}
}

func path(names ...string) string { return filepath.Join(*folder, filepath.Join(names...)) }

func login() []string {
	return []string{"--certs", path("app-certs"), "--user", "app", "--password-file", path("password")}
}

func (s *site) serviceFlags(more ...string) []string {
	return slices.Concat(more, login(), []string{"--brokers", strings.Join(s.config.Brokers, ","), "--http", strings.Join(s.config.HTTP, ",")})
}

// startNode gives the node small caches, which are full long before the run looks for leaks.
func (s *site) startNode(n *node, flags ...string) {
	n.Args = append([]string{
		"serve", "--node", fmt.Sprint(n.number), "--data", path(n.name), "--certs", path("certs"), "--auth", "required",
		"--kafka", n.kafka.target + "," + n.kafka.address, "--http", n.http.target, "--raft", n.raft.target,
		"--data-shards", "3", "--backup", path("backup"), "--backup-retention", "20m", "--disk-hang", "1m",
		"--segment-bytes", "16MiB", "--read-cache-bytes", "16MiB", "--recent-cache-bytes", "32MiB", "--index-cache-bytes", "16MiB",
	}, flags...)
	s.start(n.program)
}

func (s *site) awaitHealth() { s.stela("cluster", "health", "--wait") }

func (s *site) newProgram(name, executable string, args ...string) *program {
	log, err := os.Create(path(name + ".log"))
	s.check(err)
	s.t.Cleanup(func() { s.check(log.Close()) })
	return &program{name: name, Path: executable, Args: args, Env: process.Environment(), Output: log}
}

func (s *site) startClient(p *program) {
	s.clients = append(s.clients, p)
	s.start(p)
}

func (s *site) start(p *program) {
	running, err := process.Start(p.Config)
	s.check(err)
	s.t.Cleanup(running.Kill)
	p.running = running
}

func (s *site) stop(p *program) {
	testcluster.Stop(s.t, p.running)
	p.running = nil
}

func (p *program) kill() {
	p.running.Kill()
	p.running = nil
}

func (s *site) programs() []*program {
	return append([]*program{s.nodes[0].program, s.nodes[1].program, s.nodes[2].program}, s.clients...)
}

func (s *site) checkRunning() {
	for _, p := range s.programs() {
		if p.running != nil && !p.running.Running() {
			s.t.Errorf("%s has exited by itself (%v); see %s.log", p.name, p.running.Err(), path(p.name))
		}
	}
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// stela runs a command as the administrator.
func (s *site) stela(args ...string) {
	s.t.Helper()
	s.run(testprogram.Path("stela"), append(args, "--certs", path("certs"))...)
}

func (s *site) run(executable string, args ...string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, executable, args...)
	cmd.Env = append(process.Environment(), "STELA_BROKERS="+strings.Join(s.config.Brokers, ","), "STELA_HTTP="+s.config.HTTP[0])
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

func (s *site) eventually(what string, check func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	if err := testcluster.Poll(ctx, func(ctx context.Context) error { s.checkRunning(); return check(ctx) }); err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
}

func (s *site) client() *client.Client {
	c, err := client.New(s.config)
	s.check(err)
	s.t.Cleanup(c.Close)
	return c
}

// replay visits all records of a topic.
func (s *site) replay(topic string, visit func(client.Record) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	c := s.client()
	end, err := c.EndOffsets(ctx, topic)
	s.check(err)
	s.check(c.Replay(ctx, client.ReplayRequest{To: end, Visit: visit}))
}

func (s *site) address(ports int) string { return testport.Loopback(testport.Reserve(s.t, ports)) }

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) logf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%7s %s", time.Since(s.began).Round(time.Second), fmt.Sprintf(format, args...))
}
