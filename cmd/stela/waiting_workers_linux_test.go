package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestTenThousandWorkers has workers wait on one node, all from one address as behind a proxy. The node passes its
// probes, stays within 1 GiB without being told a limit, and then hands out a job for each worker.
func TestTenThousandWorkers(t *testing.T) {
	const workers, rounds, files = 10_000, 3, 19_000
	if testing.Short() {
		t.Skip("takes long")
	}
	if network.FileLimit() < files {
		t.Skipf("needs ulimit -n %d", files)
	}
	c := newTestCluster(t, 1)
	c.Env = append(process.Environment(), "GOGC=100") // A higher value for the tests must not reach the node.
	c.StartAll()
	c.createTopic("mail", 8, nil)
	mustStela(t, "", "queue", "create", "senders", "--topic", "mail", "--brokers", c.Kafka(1), "--http", c.HTTP(1))

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	pool := &waitingWorkers{delivered: map[string]bool{}}
	var slowest time.Duration
	// await probes the node until a count has reached its goal.
	await := func(what string, count *atomic.Int64, goal int64) {
		t.Helper()
		ticker, deadline := time.NewTicker(500*time.Millisecond), time.Now().Add(2*testcluster.Timeout)
		defer ticker.Stop()
		for ; count.Load() < goal; <-ticker.C {
			if time.Now().After(deadline) || pool.failure.Load() != nil {
				t.Fatalf("%s: %d of %d; error of a worker: %v", what, count.Load(), goal, pool.failure.Load())
			}
			for _, path := range []string{"/health/live", "/health/ready", "/metrics"} {
				start := time.Now()
				if _, err := testcluster.Get(ctx, c.Security, c.HTTP(1)+path); err != nil {
					t.Fatalf("%s: %v", what, err)
				}
				slowest = max(slowest, time.Since(start))
			}
		}
		t.Logf("%s: a peak of %d MiB, and the slowest probe took %s", what, peakBytes(t, c.Process(1).ID())>>20, slowest)
	}
	for range workers {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.HTTP(1))
		if err != nil {
			t.Fatal(err)
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		running.Go(func() {
			if err := pool.work(conn); ctx.Err() == nil {
				pool.failure.CompareAndSwap(nil, err.Error())
			}
		})
	}
	await("waits without a job", &pool.emptyWaits, rounds*workers)

	jobs := make([]*kgo.Record, workers)
	for i := range jobs {
		jobs[i] = &kgo.Record{Topic: "mail", Key: fmt.Append(nil, i), Value: []byte("job")}
	}
	if err := c.client().ProduceSync(ctx, jobs...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	await("delivered jobs", &pool.deliveredJobs, workers)
	t.Logf("%d requests timed out within the node", pool.timeouts.Load())
	gate(t, "peak memory in MiB", float64(peakBytes(t, c.Process(1).ID())>>20), 1024)
}

// waitingWorkers counts what workers have done.
type waitingWorkers struct {
	emptyWaits, deliveredJobs, timeouts atomic.Int64
	failure                             atomic.Value // the text of the first error

	mu        sync.Mutex      // guards delivered
	delivered map[string]bool // by the job's key
}

// work takes and accepts jobs on one connection, until an error.
func (p *waitingWorkers) work(conn net.Conn) error {
	in := bufio.NewReaderSize(conn, 512)
	post := func(action, body string, result any) error {
		fmt.Fprintf(conn, "POST /v1/topics/mail/queues/senders/%s HTTP/1.1\r\nHost: localhost\r\n"+
			"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", action, len(body), body)
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		// A stalled machine causes these, and workers go on. A rejected connection is closed instead.
		if response.StatusCode >= http.StatusServiceUnavailable && !response.Close {
			p.timeouts.Add(1)
			return err
		}
		if err != nil || response.StatusCode != http.StatusOK {
			return errors.Join(fmt.Errorf("%s: %s: %s", action, response.Status, text), err)
		}
		return json.Unmarshal(text, result)
	}
	for {
		var received struct {
			Messages []struct{ Key, Receipt string }
		}
		if err := post("receive?wait=8", "", &received); err != nil {
			return err
		}
		if len(received.Messages) == 0 {
			if received.Messages != nil {
				p.emptyWaits.Add(1)
			}
			continue
		}
		job := received.Messages[0]
		if err := post("acknowledge", fmt.Sprintf(`{"accept":[%q]}`, job.Receipt), new(any)); err != nil {
			return err
		}
		p.mu.Lock()
		p.delivered[job.Key] = true
		p.deliveredJobs.Store(int64(len(p.delivered)))
		p.mu.Unlock()
	}
}

// peakBytes returns the most resident memory that a process has had.
func peakBytes(t *testing.T, id int) int64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", id))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(status), "VmHWM:")
	var kilobytes int64
	if _, err := fmt.Sscan(text, &kilobytes); err != nil {
		t.Fatal(err)
	}
	return kilobytes << 10
}
