package framework_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

type (
	jobAsked struct {
		Poison bool `json:",omitempty"`
	}
	jobDone    struct{}
	jobExpired struct{}
	job        struct{ Asked, Done, Expired int }
)

const (
	jobCallTime = 200 * time.Millisecond
	jobLifetime = 20 * time.Second
)

// A fleet is a node and instances of a service with an input, a call and a timer, in virtual time.
type fleet struct {
	t        *testing.T
	pipes    *network.Pipes
	disk     vfs.FS // of the node
	stopNode func()
	log      *client.Client
	started  []*jobInstance
	asked    int

	slots            int         // calls in flight per instance
	cured            atomic.Bool // poisoned inputs can be decided on
	calls, decisions atomic.Int64

	blocksHTTP       atomic.Bool
	skipsStreamCheck bool
	siblingTopic     string                  // if set, the release check takes its writer for a part of the program
	wrapHTTP         func(net.Conn) net.Conn // gets each connection to the node's HTTP address
}

type jobInstance struct {
	*framework.Service

	ops        *framework.Client
	disk       vfs.FS
	stop, kill func()
	logged     logBuffer
	failure    atomic.Pointer[error] // of Run, until the test takes it
}

func withFleet(t *testing.T, test func(t *testing.T, f *fleet)) {
	framework.EmptyPools()
	bubble.Test(t, func(t *testing.T) {
		defer time.Sleep(5 * time.Minute) // fasthttp's client has goroutines that outlive Close.
		f := &fleet{t: t, pipes: network.NewPipes(), disk: vfs.NewMem(), slots: 4}
		f.startNode()
		defer func() { f.stopNode() }()
		succeed(t, f.log.CreateTopics(t.Context(), client.Topic{Name: "requests", Partitions: 2}))
		synctest.Wait() // A new cluster offers transactions only once it has raised its feature level.
		defer func() {
			for _, i := range f.started {
				if i.stop(); i.failure.Load() != nil {
					t.Error(*i.failure.Load())
				}
			}
		}()
		test(t, f)
	})
}

// startNode also connects f.log.
func (f *fleet) startNode() {
	node, err := server.New(server.Config{
		Storage: f.disk, Network: f.pipes.Host("n"), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
		Kafka: []server.Listener{{Bind: "n:9092"}}, HTTP: "n:9644",
	})
	succeed(f.t, err)
	f.log = f.connect(f.dial("test", new(atomic.Bool)))
	f.stopNode = func() { f.log.Close(); _ = node.Close() }
}

func (f *fleet) restartNode(whileStopped func()) {
	f.stopNode()
	whileStopped()
	f.startNode()
}

type dialer = func(context.Context, string, string) (net.Conn, error)

func (f *fleet) dial(host string, dead *atomic.Bool) dialer {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		if dead.Load() || address == "n:9644" && f.blocksHTTP.Load() {
			return nil, net.ErrClosed
		}
		conn, err := f.pipes.Host(host).Dial(ctx, address)
		if err == nil && address == "n:9644" && f.wrapHTTP != nil {
			conn = f.wrapHTTP(conn)
		}
		return conn, err
	}
}

func (f *fleet) connect(dial dialer) *client.Client {
	log, err := client.New(client.Config{Brokers: []string{"n:9092"}, HTTP: []string{"n:9644"}, Dial: dial})
	succeed(f.t, err)
	return log
}

func (f *fleet) jobs() *framework.Entity[job] {
	c := framework.NewEntity[job]("jobs")
	framework.Event(c, "asked", func(s *job, _ jobAsked) { s.Asked++ })
	framework.Event(c, "done", func(s *job, _ jobDone) { s.Done++ })
	framework.Event(c, "expired", func(s *job, _ jobExpired) { s.Expired++ })
	expiry := framework.NewTimer(c, "expiry", func(d *framework.Decider, _ job, e jobExpired) error { return d.Append(e) })
	work := framework.NewCall(c, "work",
		func(context.Context, string, int) (jobDone, error) {
			f.calls.Add(1)
			time.Sleep(jobCallTime)
			return jobDone{}, nil
		},
		func(d *framework.Decider, _ job, _ int, e jobDone) error { return d.Append(e) },
		func(e *framework.Effect) { e.Concurrency = f.slots })
	ask := func(d *framework.Decider, _ job, e jobAsked) error {
		if len(expiry.Pending(d)) == 0 {
			expiry.Start(d, d.Now().Add(jobLifetime), jobExpired{})
		}
		if len(work.Pending(d)) == 0 {
			work.Start(d, 0)
		}
		return d.Append(e)
	}
	framework.Command(c, "ask", ask)
	framework.On(c, "requests", "", nil, func(d *framework.Decider, s job, e jobAsked) error {
		f.decisions.Add(1)
		switch {
		case e.Poison && !f.cured.Load():
			return errors.New("poison")
		case s.Asked > 0:
			return nil
		}
		return ask(d, s, e)
	})
	c.StartAt("requests", "", time.Time{})
	return c
}

func (f *fleet) start() *jobInstance { return f.run(f.jobs(), vfs.NewMem()) }

func (f *fleet) run(c framework.Component, disk vfs.FS) *jobInstance {
	host, dead := fmt.Sprint("i", len(f.started)), new(atomic.Bool)
	log := f.connect(f.dial(host, dead))
	i := &jobInstance{disk: disk, ops: framework.NewClient(host+":80", f.dial("test", dead))}
	definition, config := c.Definition(), framework.Config{
		Client: log, Topics: c.Topics(), Address: host + ":80", Listen: f.pipes.Host(host).Listen, State: state.Config{FS: disk, Dir: "jobs"},
		Logger: slog.New(slog.NewTextHandler(&i.logged, nil)), SkipStreamCheck: f.skipsStreamCheck,
	}
	if f.siblingTopic != "" {
		config = framework.WithSibling(config, definition, f.siblingTopic)
	}
	i.Service = framework.New(definition, config)
	ctx, cancel := context.WithCancel(f.t.Context())
	var wait sync.WaitGroup
	wait.Go(func() {
		defer log.Close()
		if err := i.Run(ctx); err != nil && !dead.Load() {
			i.failure.Store(&err)
		}
	})
	i.stop = func() { cancel(); wait.Wait() }
	i.kill = func() { dead.Store(true); f.pipes.Crash(host); cancel() }
	f.started = append(f.started, i)
	return i
}

// request writes an input for each job in a range.
func (f *fleet) request(from, to int, value string) {
	producer, err := f.log.Producer(client.ProducerConfig{})
	succeed(f.t, err)
	defer producer.Close()
	var records []*client.Record
	for n := from; n < to; n++ {
		records = append(records, &client.Record{Topic: "requests", Key: fmt.Append(nil, "job-", n), Value: []byte(value)})
	}
	succeed(f.t, producer.Produce(f.t.Context(), records...))
}

func (f *fleet) ask(count int) {
	f.request(f.asked, f.asked+count, "{}")
	f.asked += count
}

// total returns the sum of the states of the jobs that were asked for.
func (f *fleet) total(i *jobInstance) (sum job) {
	c := f.jobs()
	_ = i.Read(func(tx *state.Tx) error { // An instance that is starting has no jobs.
		for n := range f.asked {
			row, _ := c.State(tx, fmt.Sprint("job-", n))
			j, _ := row.(job)
			sum = job{sum.Asked + j.Asked, sum.Done + j.Done, sum.Expired + j.Expired}
		}
		return nil
	})
	return sum
}

// within returns the virtual time until isDone, which must not exceed limit.
func (f *fleet) within(limit time.Duration, what string, isDone func() bool) time.Duration {
	f.t.Helper()
	start := time.Now()
	for ; !isDone(); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) >= limit {
			for _, i := range f.started {
				f.t.Logf("%+v %+v", f.total(i), i.Status(f.t.Context()))
			}
			f.t.Fatalf("%s: not within %v", what, limit)
		}
	}
	f.t.Logf("%s: %v", what, time.Since(start))
	return time.Since(start)
}

func (f *fleet) finish(limit time.Duration, i *jobInstance) time.Duration {
	f.t.Helper()
	return f.within(limit, "all jobs are done", func() bool { return f.total(i).Done == f.asked })
}

// divide waits until the instances have equal shares.
func (f *fleet) divide(instances ...*jobInstance) {
	f.t.Helper()
	f.within(5*time.Second, "the partitions are divided", func() bool {
		for _, i := range instances {
			if i.Status(f.t.Context()).OwnedPartitions != 6/len(instances) {
				return false
			}
		}
		return true
	})
}

func (f *fleet) digest(i *jobInstance) string {
	report, _ := i.ops.Digest(f.t.Context(), "") // An instance that is starting has none.
	return report.Digest
}

// A logBuffer keeps what an instance logs.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// expectFailure waits until an instance has exited with an error that contains text.
func (f *fleet) expectFailure(i *jobInstance, text string) {
	f.t.Helper()
	f.within(10*time.Second, "the instance exits", func() bool { return i.failure.Load() != nil })
	if err := *i.failure.Swap(nil); !strings.Contains(err.Error(), text) {
		f.t.Errorf("got %q, want %q", err, text)
	}
}
