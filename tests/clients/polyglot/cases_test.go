package polyglot

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

type securedCluster struct {
	*testcluster.Cluster

	admin         *client.Client
	certs, onlyCA string // directories
}

func startSecured(t *testing.T) *securedCluster {
	c, stela := &securedCluster{certs: t.TempDir(), onlyCA: t.TempDir()}, testprogram.Path("stela")
	output(t, "", stela, "cert", "--certs", c.certs, "--node", "1=127.0.0.1", "--node", "2=127.0.0.1", "--node", "3=127.0.0.1")
	succeed(t, os.Link(filepath.Join(c.certs, "ca.pem"), filepath.Join(c.onlyCA, "ca.pem")))
	c.Cluster = testcluster.New(t, 3, "--certs", c.certs, "--auth", "required")
	config, err := client.ReadCertificates(c.certs)
	succeed(t, err)
	c.Security.TLS = config
	c.admin = startCluster(t, c.Cluster)
	succeed(t, os.WriteFile(filepath.Join(c.Dir, "password"), []byte("pä:ss word of ada\n"), 0o600))
	output(t, c.Dir, "sh", "-c", `"$0" user set ada --certs "$1" -b "$2" <password`, stela, c.certs, c.Kafka(1))
	c.Eventually("the user", func(ctx context.Context) error {
		anonymous, err := client.ReadCertificates(c.onlyCA)
		_, denied := testcluster.Get(ctx, client.Security{TLS: anonymous, User: "ada", Password: "pä:ss word of ada"}, c.HTTP(1)+"/v1/access/self")
		return errors.Join(err, denied)
	})
	return c
}

// proxy returns an address without TLS, at which the responses of a node pass through a fault.
func (c *securedCluster) proxy(t *testing.T, fault func(*http.Response) error) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: c.HTTP(1)})
	proxy.Transport = &http.Transport{TLSClientConfig: c.Security.TLS, DisableKeepAlives: true}
	proxy.ModifyResponse, proxy.ErrorLog = fault, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Authorization") // The proxy logs in with its certificate, so the tests need no issuer of tokens.
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func loseWrites(r *http.Response) error {
	if r.Request.Method == http.MethodPost {
		return errors.New("lost")
	}
	return nil
}

// A cutter ends the first connection of each subscription in the middle of its second event.
type cutter struct{ paths sync.Map }

func (c *cutter) cut(r *http.Response) error {
	if r.Header.Get("Content-Type") != "text/event-stream" {
		return nil
	}
	if _, again := c.paths.LoadOrStore(r.Request.URL.Path, true); again {
		return nil
	}
	defer r.Body.Close()
	var text []byte
	for lines := bufio.NewScanner(r.Body); bytes.Count(text, []byte("data:")) < 2 && lines.Scan(); {
		text = append(append(text, lines.Bytes()...), '\n')
	}
	r.Body = io.NopCloser(bytes.NewReader(text[:max(0, len(text)-10)]))
	return nil
}

func (c *securedCluster) route(t *testing.T, s *step) {
	switch strings.TrimSuffix(s.Via, " first") {
	case "a dead node":
		s.Nodes = []string{testport.Address(t)}
	case "a frozen node":
		s.Nodes = []string{c.proxy(t, func(r *http.Response) error { <-r.Request.Context().Done(); return nil })}
	case "lost responses":
		s.Nodes = []string{c.proxy(t, loseWrites)}
	case "cut subscriptions":
		s.Nodes = []string{c.proxy(t, new(cutter).cut)}
	default:
		if s.Nodes, s.CA = c.HTTPAddresses(), filepath.Join(c.onlyCA, "ca.pem"); s.User == "" {
			s.CA, s.Cert = filepath.Join(c.certs, "ca.pem"), filepath.Join(c.certs, "client.pem")
		}
	}
	if strings.HasSuffix(s.Via, " first") {
		s.Nodes = append(s.Nodes, c.proxy(t, nil))
	}
}

// run passes a step to the driver, unless it prepares or inspects the cluster.
func (c *securedCluster) run(t *testing.T, run driver, s step) {
	switch s.Op {
	case "fill":
		fill(t, c.admin, s.Topic, s.Count, func(int) (string, string) { return "key", "0" })
		return
	case "truncate":
		_, err := c.admin.Stream(s.Topic, "key").Truncate(t.Context(), client.ExpectAny, s.From)
		succeed(t, err)
		return
	case "queue":
		status, err := c.admin.Queue(s.Topic).Describe(t.Context())
		text, encodeErr := json.Marshal(status.QueueCounts)
		succeed(t, errors.Join(err, encodeErr))
		expect(t, s, text)
		return
	case "work":
		configs := map[string]string{"share.record.lock.duration.ms": "4000"}
		_, err := c.admin.Queue(s.Topic).Declare(t.Context(), client.QueueConfig{Topics: []string{s.Topic}, Configs: configs})
		succeed(t, err)
	case "connect":
		c.route(t, &s)
	}
	expect(t, s, run(s))
}

func TestCases(t *testing.T) {
	var cases map[string][]step
	text, err := os.ReadFile("testdata/cases.json")
	succeed(t, errors.Join(err, json.Unmarshal(text, &cases)))
	c := startSecured(t)
	for _, language := range languages {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			run := startDriver(t, language)
			for _, name := range slices.Sorted(maps.Keys(cases)) {
				if language == "go" && strings.HasSuffix(name, "sent once") {
					continue // Released Go programs rely on these retries.
				}
				if language == "go" && strings.HasPrefix(name, "a token function") {
					continue // The Go driver has no token function.
				}
				steps := cases[name]
				if language == "java" { // Java programs use Kafka's client for queues.
					steps = slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return s.Op == "send" || s.Op == "work" || s.Op == "queue" })
				}
				if len(steps) == 0 {
					continue
				}
				t.Run(name, func(t *testing.T) {
					topic := strings.ReplaceAll(t.Name(), "/", ".")
					createTopic(t, c.Cluster, c.admin, client.Topic{Name: topic, Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}})
					for _, s := range append([]step{{Op: "connect"}}, steps...) {
						s.Topic = cmp.Or(s.Topic, topic)
						c.run(t, run, s)
					}
				})
			}
		})
	}
}

func TestClosingEventLoop(t *testing.T) {
	c := testcluster.New(t, 1)
	admin := startCluster(t, c)
	output(t, clients+"python", "env", "PYTHONPATH=.", absolute(t, python), "test/closing_loop.py", c.HTTP(1))
	if status, err := admin.Queue("jobs").Describe(t.Context()); status.Backlog != 1 || status.InFlight != 0 {
		t.Errorf("got %+v (%v), want the job back in its queue", status.QueueCounts, err)
	}
}

func expect(t testing.TB, s step, result []byte) {
	t.Helper()
	var got, want any
	values := json.NewDecoder(strings.NewReader(string(result) + cmp.Or(string(s.Want), `{"error":null}`)))
	values.UseNumber()
	if err := errors.Join(values.Decode(&got), values.Decode(&want)); err != nil || !matches(got, want) {
		t.Errorf("%s: got %.600s, want %s", s.Op, result, s.Want)
	}
}

func matches(got, want any) bool {
	switch want := want.(type) {
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, matches)
	case object:
		members, ok := got.(object)
		for name := range want {
			ok = ok && matches(members[name], want[name])
		}
		return ok
	}
	return got == want
}
