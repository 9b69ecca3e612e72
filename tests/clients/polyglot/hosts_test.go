package polyglot

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
)

// A host is a small bank inside a real server or framework. It has one client for the node at
// $STELA_HTTP, and serves these routes on $PORT:
//
//	GET  /ready
//	POST /withdraw/ACCOUNT/ID  handles the README's command in the topic ledger; 409 without funds
//	GET  /follow/ACCOUNT       writes a line for each event until the caller has gone
//	POST /jobs/ID              sends a job with this id to the topic jobs
//
// It also works on the queue mailers, and requests $MAIL_URL/ID for each job.
type host struct {
	name, language string
	command        string                        // for the shell
	prepare        func(*testing.T) (dir string) // optional; without it the command runs in the client's directory
}

var hosts = []host{
	{name: "gunicorn", language: "python", command: ".venv/bin/python -m gunicorn --preload --config test/hosts/gunicorn_config.py flask_bank:app"},
	{name: "uvicorn", language: "python", command: ".venv/bin/python -m uvicorn --port $PORT --log-level warning --app-dir test/hosts fastapi_bank:app"},
	{name: "multiprocessing", language: "python", command: "env PYTHONPATH=. .venv/bin/python test/hosts/pool_bank.py"},
	{name: "express", language: "typescript", command: "node test/hosts/bank.cjs"},
	{name: "jest", language: "typescript", command: jest + " --runInBand test/hosts"},
}

func TestHosts(t *testing.T) {
	for _, h := range hosts {
		t.Run(h.name, func(t *testing.T) {
			t.Parallel()
			b := newBank(t, h)
			b.start()
			b.checkBalances()
			b.checkCancelledRequests()
			b.checkRestarts()
		})
	}
}

// A bank is a host with its node and its mail server.
type bank struct {
	t       *testing.T
	admin   *client.Client
	config  process.Config
	address string
	process *process.Process

	subscriptions atomic.Int64 // that the host has open
	mail          mailServer
}

func newBank(t *testing.T, h host) *bank {
	c, port, dir := testcluster.New(t, 1), testport.Reserve(t, 1), clients+h.language
	if h.prepare != nil {
		dir = h.prepare(t)
	}
	b := &bank{t: t, admin: startCluster(t, c), address: testport.Loopback(port), mail: mailServer{open: make(chan struct{})}}
	createTopic(t, c, b.admin, client.EventStoreTopic("ledger", 3))
	succeed(t, b.admin.CreateTopics(t.Context(), client.Topic{Name: "jobs", Partitions: 1}))
	// The jobs of a killed host come back when their locks end.
	configs := map[string]string{"share.record.lock.duration.ms": "4000", "share.retry.backoff.ms": "0"}
	_, err := b.admin.Queue("mailers").Declare(t.Context(), client.QueueConfig{Topics: []string{"jobs"}, Configs: configs})
	succeed(t, err)

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.HTTP(1)})
	proxy.Transport, proxy.ErrorLog = &http.Transport{MaxIdleConnsPerHost: 100}, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept") == "text/event-stream" {
			b.subscriptions.Add(1)
			defer b.subscriptions.Add(-1)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(node.Close)
	mail := httptest.NewServer(&b.mail)
	t.Cleanup(mail.Close)
	b.config = process.Config{
		Path: "sh", Args: []string{"-c", "exec " + h.command}, Dir: dir,
		Env: append(process.Environment(), "STELA_HTTP="+node.Listener.Addr().String(), fmt.Sprint("PORT=", port), "MAIL_URL="+mail.URL),
	}
	return b
}

func (b *bank) start() {
	b.process, _ = testcluster.Run(b.t, b.config)
	b.t.Cleanup(b.kill)
	testcluster.Eventually(b.t, "the host", func(ctx context.Context) error {
		succeed(b.t, testcluster.Exited(b.process))
		_, err := testcluster.Get(ctx, client.Security{}, b.address+"/ready")
		return err
	})
}

// kill ends the host together with the processes that it has forked.
func (b *bank) kill() {
	if b.process.Running() {
		syscall.Kill(-b.process.ID(), syscall.SIGKILL)
	}
	<-b.process.Done()
}

func (b *bank) request(ctx context.Context, method, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+b.address+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	request.Close = true
	return http.DefaultClient.Do(request)
}

// post reports whether the host has responded with 200. Any other result but 409 fails the test.
func (b *bank) post(path string) bool {
	ctx, cancel := context.WithTimeout(b.t.Context(), 2*testcluster.Timeout)
	defer cancel()
	response, err := b.request(ctx, http.MethodPost, path)
	if err != nil {
		b.t.Error(err)
		return false
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK && response.StatusCode != http.StatusConflict {
		b.t.Errorf("%s: %s: %.200s", path, response.Status, body)
	}
	return response.StatusCode == http.StatusOK
}

func (b *bank) deposit(account string, amount int) {
	moved := client.Event{ID: rand.Text(), Type: "moved", Source: "/test", Data: fmt.Appendf(nil, `{"amount":%d}`, amount)}
	_, err := b.admin.Stream("ledger", account).Append(b.t.Context(), client.ExpectAny, moved)
	succeed(b.t, err)
}

// checkBalances sends all withdrawals at once. The accounts can pay for different numbers of them,
// so a decision on another account's events shows.
func (b *bank) checkBalances() {
	accounts, each := 50, 20
	if testing.Short() {
		accounts, each = 10, 10
	}
	affordable := func(account int) int { return 1 + account%each }
	for account := range accounts {
		b.deposit(fmt.Sprint(account), 30*affordable(account)+10)
	}
	var wait sync.WaitGroup
	confirmed := make([]bool, accounts*each)
	for n := range confirmed {
		wait.Go(func() { confirmed[n] = b.post(fmt.Sprintf("/withdraw/%d/%d", n%accounts, n)) })
	}
	wait.Wait()
	for account := range accounts {
		events, err := b.admin.Stream("ledger", fmt.Sprint(account)).All(b.t.Context())
		succeed(b.t, err)
		stored := map[string]bool{}
		for _, e := range events[1:] {
			stored[e.ID] = string(e.Data) == `{"amount":-30}`
		}
		if want := affordable(account); len(events)-1 != want || len(stored) != want {
			b.t.Errorf("account %d has %d withdrawals with %d ids, want %d", account, len(events)-1, len(stored), want)
		}
		for n := account; n < len(confirmed); n += accounts {
			if confirmed[n] != stored[fmt.Sprint(n, "/0")] {
				b.t.Errorf("withdrawal %d: confirmed is %t, but stored is %t", n, confirmed[n], !confirmed[n])
			}
		}
	}
}

func (b *bank) checkCancelledRequests() {
	const followers = 5
	b.deposit("followed", 1)
	ctx, cancel := context.WithTimeout(b.t.Context(), testcluster.Timeout)
	defer cancel()
	for range followers {
		response, err := b.request(ctx, http.MethodGet, "/follow/followed")
		succeed(b.t, err)
		defer response.Body.Close()
		_, err = bufio.NewReader(response.Body).ReadString('\n')
		succeed(b.t, err)
	}
	if open := b.subscriptions.Load(); open != followers {
		b.t.Errorf("%d subscriptions are open, want %d", open, followers)
	}
	cancel()
	testcluster.Eventually(b.t, "the end of the subscriptions", func(context.Context) error {
		b.deposit("followed", 1) // Some servers notice only by a failed write that the caller has gone.
		if open := b.subscriptions.Load(); open > 0 {
			return fmt.Errorf("%d are open", open)
		}
		return nil
	})
}

// checkRestarts kills the host and then stops it, each time while jobs run and others wait.
func (b *bank) checkRestarts() {
	const jobs = 60
	for n := range jobs {
		b.post(fmt.Sprint("/jobs/job-", n))
	}
	b.awaitRunningJobs(true)
	b.kill()
	b.awaitRunningJobs(false)
	b.start()
	b.awaitRunningJobs(true)
	b.process.Signal(syscall.SIGTERM)
	close(b.mail.open)
	testcluster.Eventually(b.t, "the host's exit", func(context.Context) error {
		if b.process.Running() {
			return errors.New("it still runs")
		}
		return nil
	})
	b.start()
	testcluster.Eventually(b.t, "all jobs", func(ctx context.Context) error {
		status, err := b.admin.Queue("mailers").Describe(ctx)
		if err == nil && (status.Backlog > 0 || status.Accepted < jobs || status.Failed > 0) {
			err = fmt.Errorf("got %+v", status.QueueCounts)
		}
		return err
	})
	for n := range jobs {
		if _, ok := b.mail.sent.Load(fmt.Sprint("job-", n)); !ok {
			b.t.Errorf("job %d was lost", n)
		}
	}
}

func (b *bank) awaitRunningJobs(want bool) {
	testcluster.Eventually(b.t, "the running jobs", func(context.Context) error {
		if held := b.mail.held.Load(); (held > 0) != want {
			return fmt.Errorf("got %d", held)
		}
		return nil
	})
}

// A mailServer records the effects of jobs. It holds their requests until open is closed.
type mailServer struct {
	open chan struct{}
	held atomic.Int64
	sent sync.Map // by job id
}

func (m *mailServer) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	m.held.Add(1)
	defer m.held.Add(-1)
	select {
	case <-m.open:
		m.sent.Store(strings.TrimPrefix(r.URL.Path, "/"), true)
	case <-r.Context().Done():
	}
}
