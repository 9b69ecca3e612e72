package kafka

import (
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/security/access"
)

// quotasOf returns quotas of a user or a client id, by their names and the default.
func quotasOf(t testing.TB, all map[access.Quota]float64) *access.Quotas {
	t.Helper()
	rules := &access.Rules{}
	for q, limit := range all {
		next, err := rules.Apply(access.QuotaRow(&q, &limit))
		if err != nil {
			t.Fatal(err)
		}
		rules = next
	}
	return rules.Quotas()
}

// quotaServer runs a server with quotas but without a broker. It must be closed within the test's bubble.
func quotaServer(t *testing.T, all map[access.Quota]float64) (s *Server, dial func(host string) net.Conn, stop func()) {
	t.Helper()
	quotas := quotasOf(t, all)
	return changingQuotaServer(t, func() *access.Quotas { return quotas })
}

// changingQuotaServer is quotaServer with quotas that may change.
func changingQuotaServer(t *testing.T, quotas func() *access.Quotas) (s *Server, dial func(host string) net.Conn, stop func()) {
	t.Helper()
	pipes := network.NewPipes()
	bound, err := Listen(pipes.Host("node"), []Listener{{Name: "PLAINTEXT", Bind: "node:9092"}})
	if err != nil {
		t.Fatal(err)
	}
	s, err = NewServer(Config{
		Listeners: bound, Pool: frame.NewPool(1 << 20), Metrics: metrics.NewKafka(metrics.NewRegistry()),
		Quotas: quotas,
	})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	return s, func(host string) net.Conn {
			conn, err := pipes.Host(host).Dial(t.Context(), "node:9092")
			if err != nil {
				t.Fatal(err)
			}
			return conn
		}, func() {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			if err := <-served; err != nil {
				t.Error(err)
			}
		}
}

// TestMutedConnection: the answer comes at once and says for how long the connection is muted; the next request waits for that time.
func TestMutedConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		anonymous := access.QuotaEntity{User: access.NamedEntity("ANONYMOUS")}
		s, dial, stop := quotaServer(t, map[access.Quota]float64{{Entity: anonymous, Type: access.ProducerByteRate}: 2})
		defer stop()
		conn := dial("10.0.0.1")
		start := time.Now()
		const seconds = 11 // that one request of 22 bytes uses up, and only 10 can be saved up
		for i, want := range []float64{0, 1, 1 + seconds} {
			send(t, conn, keyProduce, 7, int32(i), emptyProduce())
			response := receive(t, conn)
			if took := time.Since(start); took.Seconds() != want {
				t.Errorf("request %d was answered after %s", i, took)
			}
			throttle := []uint32{1000, 1000 * seconds, 1000 * seconds}[i]
			if millis := binary.BigEndian.Uint32(response[len(response)-4:]); millis != throttle {
				t.Errorf("request %d: a throttle time of %d ms", i, millis)
			}
		}
		if n := s.metrics.Throttled("producer_byte_rate").Count(); n != 3 {
			t.Errorf("%d requests were counted as throttled", n)
		}
		_ = conn.Close() // muted
		synctest.Wait()
		if len(s.open) != 0 {
			t.Error("a muted connection outlives its client")
		}
	})
}

// TestProducerAboveItsQuota: a new connection does not wait for the throttle time of another one, and a wait ends with its quota.
func TestProducerAboveItsQuota(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		anonymous := access.QuotaEntity{User: access.NamedEntity("ANONYMOUS")}
		var quotas atomic.Pointer[access.Quotas]
		quotas.Store(quotasOf(t, map[access.Quota]float64{{Entity: anonymous, Type: access.ProducerByteRate}: 0.1}))
		_, dial, stop := changingQuotaServer(t, quotas.Load)
		defer stop()
		start := time.Now()
		produce := func(conn net.Conn) (throttle int64) {
			send(t, conn, keyProduce, 7, 0, emptyProduce())
			response := receive(t, conn)
			return int64(binary.BigEndian.Uint32(response[len(response)-4:]))
		}
		conn := dial("10.0.0.1")
		if throttle := produce(conn); throttle != 210_000 { // for 22 bytes
			t.Errorf("the first request: a throttle time of %d ms", throttle)
		}
		_ = conn.Close()
		synctest.Wait()
		conn = dial("10.0.0.1")
		if throttle := produce(conn); time.Since(start) != 0 || throttle != maxAnnounced.Milliseconds() {
			t.Errorf("the next one, on a new connection: a throttle time of %d ms after %s", throttle, time.Since(start))
		}
		time.AfterFunc(time.Second/2, func() { quotas.Store(nil) })
		produce(conn)
		if time.Since(start) != time.Second {
			t.Errorf("when the quota is gone: a response after %s", time.Since(start))
		}
	})
}

// TestProducersTakeTurns: producers that share a quota get equal shares of it, and none loses a request.
func TestProducersTakeTurns(t *testing.T) {
	const producers, requestBytes, rounds = 20, 16_000, 10
	for name, c := range map[string]struct {
		round      time.Duration // in which the quota allows one request of each producer
		ignores    bool          // They send their next request at once, as librdkafka does.
		reconnects bool          // They use a new connection for each request.
	}{
		"short throttle times":           {round: 8 * time.Second},
		"longer than a request may take": {round: 100 * time.Second},
		"ignored throttle times":         {round: 100 * time.Second, ignores: true},
		"a connection for each request":  {round: 8 * time.Second, reconnects: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				quota := access.Quota{Entity: access.QuotaEntity{User: access.DefaultEntity}, Type: access.ProducerByteRate}
				_, dial, stop := quotaServer(t, map[access.Quota]float64{quota: producers * requestBytes / c.round.Seconds()})
				defer stop()
				request := frameOf(keyProduce, 7, 0, append(emptyProduce(), make([]byte, requestBytes-22)...))
				sent, end := make([]int, producers), time.Now().Add(rounds*c.round)
				var all sync.WaitGroup
				for i := range sent {
					all.Go(func() {
						time.Sleep(time.Duration(i) * c.round / producers / 2) // The later ones find the quota exceeded.
						conn := dial("10.0.0.1")
						defer func() { _ = conn.Close() }()
						for time.Now().Before(end) {
							time.Sleep(time.Duration(1+i) * time.Millisecond) // The first is nearest to the node.
							start := time.Now()
							_, _ = conn.Write(request) // The read reports a closed connection.
							response, err := receiveResponse(conn)
							if err != nil || !c.ignores && time.Since(start) > 0 {
								t.Errorf("request %d of producer %d: %v after %s", sent[i], i, err, time.Since(start))
								return
							}
							if time.Now().Before(end) {
								sent[i]++
							}
							if !c.ignores {
								time.Sleep(time.Duration(binary.BigEndian.Uint32(response[len(response)-4:])) * time.Millisecond)
							}
							if c.reconnects {
								_ = conn.Close()
								conn = dial("10.0.0.1")
							}
						}
					})
				}
				all.Wait()
				total := 0
				for _, n := range sent {
					total += n
				}
				// Beyond the rate, they get ten seconds that were saved up, and the requests that they are still waiting off.
				if most := producers * (rounds + 1 + 10/c.round.Seconds()); slices.Min(sent) < rounds-1 || float64(total) > most {
					t.Errorf("the producers sent %d requests, wanted about %d each", sent, rounds)
				}
			})
		})
	}
}

// emptyProduce returns the body of a Produce request without topics.
func emptyProduce() []byte { return []byte{0xff, 0xff, 0, 1, 0, 0, 0x10, 0, 0, 0, 0, 0} }

// TestConnectionCreationRate: connections above the rate of their address are closed after a second, unread.
func TestConnectionCreationRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, dial, stop := quotaServer(t, map[access.Quota]float64{{Entity: access.QuotaEntity{IP: access.DefaultEntity}, Type: access.ConnectionCreationRate}: 0.5})
		defer stop()
		answered := func(host string) time.Duration {
			conn := dial(host)
			defer conn.Close()
			start := time.Now()
			send(t, conn, keyAPIVersions, 0, 5, nil)
			if _, err := receiveResponse(conn); err == nil {
				return 0
			}
			return time.Since(start)
		}
		for i, want := range []time.Duration{0, 0, 0, 0, 0, 0, access.MaxShortThrottle, access.MaxShortThrottle, 0, access.MaxShortThrottle} {
			if took := answered("10.0.0.1"); took != want {
				t.Errorf("connection %d was closed after %s, wanted %s", i, took, want)
			}
		}
		if took := answered("10.0.0.2"); took != 0 {
			t.Errorf("another address's connection was closed after %s", took)
		}
		if refused := s.metrics.ConnectionsRefused.Value(); refused != 3 || len(s.refused) != 0 {
			t.Errorf("%d connections were refused, and %d are still open", refused, len(s.refused))
		}
		dial("10.0.0.1") // is still open when the server is closed
	})
}
