package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/framework/internal/servicecmd"
	"github.com/stela-db/stela/services/framework/internal/survey"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// A house is a node, two instances of an auction and a payment provider, in virtual time.
type house struct {
	t         *testing.T
	pipes     *network.Pipes
	log       *client.Client
	instances [2]atomic.Pointer[auctionInstance]
	starts    int
	sold      int // lots, whose ids and prices count from 1; written by sell

	mu   sync.Mutex              // guards keys
	keys map[int]map[string]bool // of the charges, by price
}

type auctionInstance struct {
	components []Component
	disk       vfs.FS
	ops        *Client
	stop       func() error
	kill       func() // does not wait for the exit
}

// EmptyPools must precede a bubble that may remove partitions from a state. Pebble pools the channels of the table
// that lists the removed rows, and a channel of an earlier bubble would crash the process.
func EmptyPools() {
	runtime.GC()
	runtime.GC() // The second collection empties a sync.Pool.
}

func withHouse(t *testing.T, test func(h *house)) {
	EmptyPools()
	bubble.Test(t, func(t *testing.T) {
		defer time.Sleep(5 * time.Minute) // fasthttp's client has goroutines that outlive Close.
		h := &house{t: t, pipes: network.NewPipes(), keys: map[int]map[string]bool{}}
		node, err := server.New(server.Config{
			Storage: vfs.NewMem(), Network: h.pipes.Host("n"), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
			Kafka: []server.Listener{{Bind: "n:9092"}}, HTTP: "n:9644",
		})
		h.must(err)
		defer node.Close()
		h.log = h.connect()
		defer h.log.Close()
		defer h.stop(0)
		defer h.stop(1)
		test(h)
	})
}

func (h *house) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *house) dial(ctx context.Context, _, address string) (net.Conn, error) {
	return h.pipes.Host("test").Dial(ctx, address)
}

func (h *house) connect() *client.Client { return h.connectBy(h.dial) }

func (h *house) connectBy(dial func(context.Context, string, string) (net.Conn, error)) *client.Client {
	log, err := client.New(client.Config{Brokers: []string{"n:9092"}, HTTP: []string{"n:9644"}, Dial: dial})
	h.must(err)
	return log
}

// charge takes longer than the time between sales, so every deployment interrupts some calls.
func (h *house) charge(ctx context.Context, key string, price int) (payment, error) {
	h.mu.Lock()
	if h.keys[price] == nil {
		h.keys[price] = map[string]bool{}
	}
	h.keys[price][key] = true
	h.mu.Unlock()
	return payment{key}, sleep.For(ctx, time.Second)
}

func (h *house) eventually(check func() error) {
	h.t.Helper()
	for start, err := time.Now(), check(); err != nil; err = check() {
		if time.Sleep(250 * time.Millisecond); time.Since(start) > time.Minute {
			h.t.Fatal(err)
		}
	}
}

func (h *house) stop(place int) {
	if i := h.instances[place].Load(); i != nil {
		if err := i.stop(); err != nil {
			h.t.Error(err)
		}
	}
}

// deploy replaces an instance. It returns once the new one is ready, or with the error of its exit.
func (h *house) deploy(place int, a auction, keepDisk bool) (err error) {
	h.t.Helper()
	h.stop(place)
	h.starts++
	host := fmt.Sprint("i", h.starts)
	i := &auctionInstance{components: a.components(h.charge), disk: vfs.NewMem(), ops: NewClient(host+":80", h.dial)}
	if keepDisk {
		i.disk = h.instances[place].Load().disk
	}
	var isDead atomic.Bool
	log := h.connectBy(func(ctx context.Context, _, address string) (net.Conn, error) {
		if isDead.Load() {
			return nil, net.ErrClosed
		}
		return h.pipes.Host(host).Dial(ctx, address)
	})
	config := Config{
		Client: log, Address: host + ":80", Listen: h.pipes.Host(host).Listen,
		State: state.Config{FS: i.disk, Dir: "data"}, Logger: slog.New(slog.DiscardHandler), build: a.build,
	}
	ctx, cancel := context.WithCancel(h.t.Context())
	exit := make(chan error, 1)
	go func() { // i.stop ends it.
		defer close(exit)
		defer config.Client.Close()
		exit <- serveAll(ctx, "auction", i.components, extensions{}, Host{Config: config}, personal.NewKeys(config.Client, personal.DefaultTopic))
	}()
	i.kill = func() { isDead.Store(true); h.pipes.Crash(host); cancel() }
	i.stop = func() error {
		cancel()
		if err := <-exit; !isDead.Load() {
			return err
		}
		return nil
	}
	h.instances[place].Store(i)
	h.eventually(func() error {
		select {
		case err = <-exit:
			return nil
		default:
			_, unready := i.ops.web.Do(ctx, web.Call{Path: "/readyz"})
			return unready
		}
	})
	return err
}

// roll deploys a release to one instance after the other, and lets both releases work in between.
func (h *house) roll(a auction, keepDisks bool) {
	h.t.Helper()
	h.must(h.deploy(0, a, keepDisks))
	time.Sleep(2 * time.Second)
	h.must(h.deploy(1, a, keepDisks))
}

// sell sells lots through both instances in turn, for as long as work runs.
func (h *house) sell(work func()) {
	var wait sync.WaitGroup
	var isDone atomic.Bool
	wait.Go(func() {
		var err error
		for turn := 0; !isDone.Load() || err != nil && !h.t.Failed(); turn++ {
			i, id := h.instances[turn%2].Load(), fmt.Sprint(h.sold+1)
			if _, err = i.ops.web.Do(h.t.Context(), web.Call{
				Method: http.MethodPost, Path: "/" + i.components[0].Definition().Name + "/" + id + "/sell",
				Headers: map[string]string{"Idempotency-Key": id}, Body: soldLot{h.sold + 1},
			}); err == nil {
				h.sold++
			}
			time.Sleep(300 * time.Millisecond)
		}
	})
	defer wait.Wait()
	defer isDone.Store(true)
	time.Sleep(2 * time.Second)
	work()
}

func (h *house) plan(a auction) string {
	return h.planOf(sharedProgramOf("auction", a.components(h.charge)), 0)
}

// planOf returns the output of the subcommand plan, and its exit status as the last line.
func (h *house) planOf(program servicecmd.Program, sample int) string {
	var out strings.Builder
	s := &survey.Survey{Log: h.log, Logger: slog.New(slog.NewTextHandler(&out, nil)), Components: program.Plan(), IsPlan: true, Sample: sample}
	status := 0
	if err := servicecmd.PrintPlan(h.t.Context(), &out, s); err != nil {
		fmt.Fprintln(&out, err)
		status = 1
	}
	fmt.Fprintln(&out, "status", status)
	return out.String()
}

// verifyStates compares each component of each instance with a rebuild by its release.
func (h *house) verifyStates() {
	h.t.Helper()
	ctx := h.t.Context()
	for place := range h.instances {
		i := h.instances[place].Load()
		for _, d := range definitionsOf(i.components) {
			ops := i.ops.Component(d.Name)
			h.must(ops.StartRebuild(ctx, false))
			h.eventually(func() error {
				report, err := ops.Rebuild(ctx)
				parked, other := ops.Parked(ctx, 1)
				if report.State != RebuildVerified || parked.Count > 0 {
					return errors.Join(fmt.Errorf("%s of instance %d: rebuild %+v, parked %+v", d.Name, place, report, parked), err, other)
				}
				return other
			})
		}
	}
}

// verifyEffects checks that each lot has its price, one invoice, one reminder and one charge.
func (h *house) verifyEffects() {
	h.t.Helper()
	i := h.instances[0].Load()
	definitions := definitionsOf(i.components)
	for price := h.sold; price > 0; price-- {
		h.eventually(func() (err error) {
			lot, bill, total := soldLot{}, invoice{}, 0
			for n, into := range []any{&lot, &bill, &total} {
				_, failure := i.ops.web.Do(h.t.Context(), web.Call{Path: fmt.Sprint("/", definitions[n].Name, "/", price), Into: into})
				err = errors.Join(err, failure)
			}
			if lot.Price != price || total != price || bill != (invoice{price, 1, 1, 1}) {
				return errors.Join(fmt.Errorf("lot %d is %+v, with the invoice %+v and the total %d", price, lot, bill, total), err)
			}
			return nil
		})
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for price, keys := range h.keys {
		if len(keys) != 1 {
			h.t.Errorf("lot %d was charged under %d keys", price, len(keys))
		}
	}
	if len(h.keys) != h.sold || h.sold == 0 {
		h.t.Errorf("%d of %d lots were charged", len(h.keys), h.sold)
	}
}
