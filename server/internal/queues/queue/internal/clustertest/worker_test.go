package clustertest

import (
	"context"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

// work starts a Go worker. The returned function stops it in good order.
func (f *fixture) work(config client.WorkerConfig, handler client.Handler) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	config.Topic, config.DrainTimeout = topic, time.Second
	done := make(chan error, 1)
	go func() { done <- f.queue.Work(ctx, config, handler) }()
	return func() {
		cancel()
		f.check(<-done)
	}
}

// takeTime handles a job whose value says how long it takes.
func takeTime(ctx context.Context, m *client.Message) error {
	d, err := time.ParseDuration(string(m.Value))
	select {
	case <-time.After(d):
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

var twoShortAttempts = []string{"share.delivery.count.limit=2", "share.record.lock.duration.ms=4000"}

func TestFreeHandlersWorkBesideALastAttempt(t *testing.T) {
	for _, c := range []struct {
		last, other string
		repeated    bool // The last attempt has lost a lock too, so it must run strictly alone.
		accepted    int64
	}{{"1ms", "1h", false, 21}, {"1h", "1ms", false, 21}, {"1h", "1h", false, 20}, {"1ms", "1h", true, 20}, {"1ms", "6s", true, 22}} {
		withQueue(t, 1, twoShortAttempts, func(f *fixture) {
			f.send(c.last)
			if receipts := f.expect(c.last); c.repeated {
				f.acknowledge(client.Outcomes{Release: receipts})
				f.expect(c.last)
			}
			f.send(c.other)
			defer f.work(client.WorkerConfig{}, takeTime)()
			time.Sleep(7 * time.Second)
			f.send(slices.Repeat([]string{"1ms"}, 20)...)
			if got := f.status(); got.Accepted != c.accepted || got.Failed != 0 {
				t.Errorf("%+v: %+v", c, got.QueueCounts)
			}
		})
	}
}

func TestBusyWorkerMakesRoomForALastAttempt(t *testing.T) {
	withQueue(t, 1, twoShortAttempts, func(f *fixture) {
		f.send("1ms")
		f.acknowledge(client.Outcomes{Release: f.expect("1ms")})
		f.expect("1ms")
		f.send(slices.Repeat([]string{"1700ms", "2300ms", "3100ms"}, 30)...)
		var running, alone atomic.Int32
		defer f.work(client.WorkerConfig{Concurrency: 3}, func(ctx context.Context, m *client.Message) error {
			defer running.Add(-1)
			if running.Add(1) == 1 && m.Alone {
				alone.Add(1)
			}
			return takeTime(ctx, m)
		})()
		time.Sleep(30 * time.Second)
		if got := f.status(); alone.Load() != 1 || got.Backlog == 0 {
			t.Errorf("%d jobs ran alone: %+v", alone.Load(), got.QueueCounts)
		}
	})
}

func TestLongJobsSurviveARollingRestart(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		f.send("by hand")
		receipts := f.expect("by hand")
		var starts atomic.Int32
		defer f.work(client.WorkerConfig{}, func(ctx context.Context, m *client.Message) error {
			starts.Add(1)
			return takeTime(ctx, m)
		})()
		for node := 1; node <= 3; node++ {
			f.send("35s")
			time.Sleep(time.Second)
			f.Stop(node)
			f.Start(node)
			f.AwaitReady()
			f.acknowledge(client.Outcomes{Renew: receipts})
		}
		f.acknowledge(client.Outcomes{Accept: receipts})
		time.Sleep(35 * time.Second)
		if got := f.status().QueueCounts; got != (client.QueueCounts{Accepted: 4}) || starts.Load() != 3 {
			t.Errorf("%d starts: %+v", starts.Load(), got)
		}
	})
}

func TestLongHandlerIsLogged(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		var logged strings.Builder
		config := f.ClientConfig()
		config.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		f.queue = f.connect(config).Queue("q")
		f.send("29s", "100s")
		stop := f.work(client.WorkerConfig{}, takeTime)
		time.Sleep(5 * time.Minute)
		stop()
		got := regexp.MustCompile(`offset=\d+ after=\w+`).FindAllString(logged.String(), -1)
		if !slices.Equal(got, []string{"offset=1 after=30s", "offset=1 after=1m0s"}) {
			t.Errorf("the log has %q", logged.String())
		}
	})
}

func TestLeavingWorkerUsesNoAttempt(t *testing.T) {
	for name, leave := range map[string]func(*fixture){
		"it shuts down during a job": func(f *fixture) {
			defer f.work(client.WorkerConfig{}, takeTime)()
			f.send("1h")
			time.Sleep(time.Second)
		},
		"it disconnects while it waits": func(f *fixture) {
			ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
			defer cancel()
			f.queue.Receive(ctx, topic, 1, 8*time.Second)
			time.Sleep(time.Second)
			f.send("1h")
		},
	} {
		withQueue(t, 1, []string{"share.delivery.count.limit=1"}, func(f *fixture) {
			leave(f)
			if got := f.status(); got.Backlog != 1 || got.InFlight != 0 {
				t.Errorf("%s: %+v", name, got.QueueCounts)
			}
		})
	}
}
