package httpapi

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/security/access"
)

// anonymousQuotas returns quotas of those who have not logged in.
func anonymousQuotas(t *testing.T, limits map[access.QuotaType]float64) *access.Quotas {
	t.Helper()
	rules := &access.Rules{}
	for kind, limit := range limits {
		quota := access.Quota{Entity: access.QuotaEntity{User: access.NamedEntity(access.Anonymous.Name())}, Type: kind}
		changed, err := rules.Apply(access.QuotaRow(&quota, &limit))
		if err != nil {
			t.Fatal(err)
		}
		rules = changed
	}
	return rules.Quotas()
}

// TestQuotas: the request that exceeds a quota succeeds, and later ones are refused until Retry-After is over.
func TestQuotas(t *testing.T) {
	d := readContract(t)
	var quotas *access.Quotas
	withServer(t, Config{Quotas: func() *access.Quotas { return quotas }}, func(g *testServer) {
		appends, reads := 0, 0
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			appends++
			time.Sleep(5 * time.Second) // for a majority, which is no time of this client
			return eventstore.AppendResult{}, nil
		}
		stream := fakeStream(100, 100, 90)
		g.broker.read = func(ctx context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			reads++
			return stream(ctx, r)
		}
		post := func() reply { return g.request("POST", streamPath, oneEvent, "Content-Type", contentBatch) }
		get := func() reply { return g.request("GET", streamPath, "") }
		refused := func(method string, got reply, retryAfter, quota string) {
			t.Helper()
			if got.status != 429 || got.header.Get("Retry-After") != retryAfter || !strings.Contains(got.body, "quota-exceeded") || !strings.Contains(got.body, quota) {
				t.Errorf("%s above %s: %d %v %s", method, quota, got.status, got.header, got.body)
			}
			d.checkReply("/v1/topics/{topic}/streams/{stream}", method, got)
		}

		quotas = anonymousQuotas(t, map[access.QuotaType]float64{access.ProducerByteRate: 1, access.ConsumerByteRate: 200, access.RequestPercentage: 10})
		if got := post(); got.status != 201 {
			t.Fatalf("the append that exceeds the quota: %d %s", got.status, got.body)
		}
		refused("post", post(), "90", "producer_byte_rate") // a second for each of its 105 bytes, less 10 that were saved up and what it took
		large := "[" + strings.Repeat(" ", 3<<20) + "]"
		refused("post", g.request("POST", streamPath, large, "Content-Type", contentBatch), "90", "producer_byte_rate")
		got := get()
		if got.status != 200 || len(got.body) < 1900 || len(got.body) > 2400 || got.header.Get("Link") == "" {
			t.Errorf("a read of more than the quota: %d %v, %d bytes", got.status, got.header, len(got.body))
		}
		refused("get", get(), "1", "consumer_byte_rate")
		if appends != 1 || reads != 1 {
			t.Errorf("%d appends and %d reads reached the broker", appends, reads)
		}
		if n := g.parts.quotas.throttled.Value(); n != 3 {
			t.Errorf("%d requests were counted as refused", n)
		}
		if got := g.request("GET", "/health/live", ""); got.status != 200 {
			t.Errorf("health: %d %s", got.status, got.body)
		}
		time.Sleep(90 * time.Second)
		if got := post(); got.status != 201 {
			t.Errorf("an append after the time was over: %d %s", got.status, got.body)
		}

		quotas = anonymousQuotas(t, map[access.QuotaType]float64{access.ProducerByteRate: 2})
		var together sync.WaitGroup
		var stored atomic.Int64
		for range 5 {
			together.Go(func() {
				if got := post(); got.status == 201 {
					stored.Add(1)
				}
			})
		}
		together.Wait()
		if n := stored.Load(); n != 1 {
			t.Errorf("%d simultaneous appends were within a quota that one exceeds", n)
		}

		quotas = anonymousQuotas(t, map[access.QuotaType]float64{access.ConsumerByteRate: 0})
		if got := get(); got.status != 200 || len(versions(t, got.body)) != 1 {
			t.Errorf("a first read without any quota: %d %s", got.status, got.body)
		}

		quotas = anonymousQuotas(t, map[access.QuotaType]float64{access.RequestPercentage: 10})
		g.broker.read = func(ctx context.Context, r *eventstore.ReadRequest) (eventstore.Slice, error) {
			time.Sleep(2 * time.Second)
			return stream(ctx, r)
		}
		if got := g.request("GET", streamPath+"?minVersion=3", ""); got.status != 200 {
			t.Errorf("a slow read: %d %s", got.status, got.body)
		}
		refused("get", get(), "1", "request_percentage")
		quotas = nil
		if got := get(); got.status != 200 {
			t.Errorf("without quotas: %d %s", got.status, got.body)
		}
	})
}

// TestQuotaSharedWithBusyClients: requests and subscribers get their turns while Kafka's clients keep the quota exceeded.
func TestQuotaSharedWithBusyClients(t *testing.T) {
	const rate = 10_000
	quotas := anonymousQuotas(t, map[access.QuotaType]float64{access.ProducerByteRate: rate, access.ConsumerByteRate: rate})
	withServer(t, Config{Quotas: func() *access.Quotas { return quotas }}, func(g *testServer) {
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			return eventstore.AppendResult{}, nil
		}
		g.broker.read = fakeStream(100, 100, 90)
		g.serveEvents(100, 1000)
		ctx, cancel := context.WithCancel(g.t.Context())
		defer cancel()
		for _, kind := range []access.QuotaType{access.ProducerByteRate, access.ConsumerByteRate} {
			limit := quotas.ForClient(kind, access.Anonymous.Name(), "")
			g.server.config.Meters.Add(&limit, 15*rate)
			go func() {
				for sleep.For(ctx, time.Second) == nil {
					g.server.config.Meters.Add(&limit, rate)
				}
			}()
		}
		for method, body := range map[string]string{"POST": oneEvent, "GET": ""} {
			got := g.request(method, streamPath, body, "Content-Type", contentBatch)
			seconds, err := strconv.Atoi(got.header.Get("Retry-After"))
			if got.status != 429 || err != nil {
				g.t.Fatalf("%s above the quota: %d %v", method, got.status, got.header)
			}
			time.Sleep(time.Duration(seconds) * time.Second)
			if got := g.request(method, streamPath, body, "Content-Type", contentBatch); got.status >= 300 {
				t.Errorf("%s after Retry-After: %d %s", method, got.status, got.body)
			}
		}
		_ = g.subscribe().Close() // It is told to try again.
		time.Sleep(10 * time.Second)
		conn := g.subscribe()
		defer conn.Close()
		g.receive(conn, 100)
	})
}
