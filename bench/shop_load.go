package bench

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// orderRequests is the number of concurrent requests with which a load saturates the gateway.
const orderRequests = 128

// orderArticles are in the shop's default price list and opening stock.
var orderArticles = []string{"A", "B", "C", "BOOK", "LAMP", "CHAIR"}

// A milestone is the event that completes an order for the purposes of a workload.
type milestone struct{ topic, eventType string }

var (
	orderShipped    = milestone{"order-events", "order.shipped"}
	paymentCaptured = milestone{"payment-events", "payment.captured"}
)

// An orderLoad submits orders to the gateway and learns from the log when they are complete. It
// works in phases: each call of saturate or steady starts one and completes all its orders.
type orderLoad struct {
	*shop
	submitted int // in all phases

	mu        sync.Mutex           // guards the fields below, which describe the latest phase
	due       map[string]time.Time // when each accepted order was to be sent
	completed map[string]time.Time // may have an order before the gateway's response arrives
	rejected  int
	rejection error // the first one
}

// withLoad starts the services, warms them up and calls use with a load for them.
func (s *shop) withLoad(ctx context.Context, until milestone, use func(*orderLoad) error) error {
	if err := s.services.Start(s.cluster.log); err != nil {
		return err
	}
	if err := s.drain(ctx); err != nil {
		return err
	}
	// Few large fetches keep the cost of watching low, also for the nodes.
	reader, err := connect(s.cluster.Cluster, kgo.ConsumeTopics(until.topic), kgo.FetchMinBytes(1<<20), kgo.FetchMaxWait(shopPollInterval))
	if err != nil {
		return err
	}
	l := &orderLoad{shop: s}
	l.startPhase()
	var watching sync.WaitGroup
	defer watching.Wait()
	defer reader.Close()
	watching.Go(func() { l.watch(ctx, reader, until.eventType) })
	if err := l.saturate(ctx, "warm up", int(s.config.Warm)); err != nil {
		return err
	}
	if err := s.drain(ctx); err != nil {
		return err
	}
	return use(l)
}

// watch records completed orders until the reader is closed. The reader retries after errors.
func (l *orderLoad) watch(ctx context.Context, reader *kgo.Client, eventType string) {
	completes := func(h kgo.RecordHeader) bool { return h.Key == "ce_type" && string(h.Value) == eventType }
	for ctx.Err() == nil {
		fetches := reader.PollFetches(ctx)
		if fetches.IsClientClosed() {
			return
		}
		l.mu.Lock()
		fetches.EachRecord(func(record *kgo.Record) {
			if slices.ContainsFunc(record.Headers, completes) {
				l.completed[string(record.Key)] = time.Now()
			}
		})
		l.mu.Unlock()
	}
}

func (l *orderLoad) startPhase() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due, l.completed, l.rejected, l.rejection = map[string]time.Time{}, map[string]time.Time{}, 0, nil
}

// saturate completes count orders as fast as possible, with at most Config.Outstanding of them
// incomplete. A rejected order is an error.
func (l *orderLoad) saturate(ctx context.Context, phase string, count int) error {
	l.startPhase()
	var requests sync.WaitGroup
	defer requests.Wait()
	slots := make(chan struct{}, orderRequests)
	for i := range count {
		err := l.await(ctx, func() error {
			l.mu.Lock()
			defer l.mu.Unlock()
			if open := i - len(l.completed) - l.rejected; open >= l.config.Outstanding {
				return fmt.Errorf("%d orders are incomplete", open)
			}
			return nil
		})
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		l.reportProgress(phase, float64(i)/float64(count))
		slots <- struct{}{}
		number := l.nextNumber()
		requests.Go(func() {
			l.submit(ctx, number, time.Now())
			<-slots
		})
	}
	if requests.Wait(); l.rejection != nil {
		return fmt.Errorf("%d of %d orders were not accepted: %w", l.rejected, count, l.rejection)
	}
	return l.awaitOrders(ctx, time.Now)
}

// steady submits Config.Rate orders a second in an open loop until during returns, and then waits
// for the accepted ones to complete.
func (l *orderLoad) steady(ctx context.Context, during func() error) error {
	l.startPhase()
	var requests sync.WaitGroup
	sending, stop := context.WithCancel(ctx)
	plan := schedule{start: time.Now(), rate: l.config.Rate}
	requests.Go(func() {
		for i := int64(0); ; i++ {
			due, err := plan.wait(sending, i)
			if err != nil {
				return
			}
			number := l.nextNumber()
			requests.Go(func() { l.submit(ctx, number, due) })
		}
	})
	err := during()
	stop()
	if requests.Wait(); err != nil {
		return err
	}
	return l.awaitOrders(ctx, time.Now)
}

func (l *orderLoad) nextNumber() int {
	l.submitted++
	return l.submitted
}

// submit sends an order once and records the outcome.
func (l *orderLoad) submit(ctx context.Context, number int, due time.Time) {
	body := fmt.Sprintf(`{"customerId":"customer-%[1]d","lines":[{"sku":%[2]q,"quantity":1}],`+
		`"shipTo":{"name":"Customer %[1]d","street":"%[1]d Harbour Road","city":"Cork","country":"IE"}}`,
		number%l.config.Keys, orderArticles[number%len(orderArticles)])
	var accepted struct{ OrderID string }
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, l.url("gateway", "/v1/orders"), strings.NewReader(body))
	if err == nil {
		request.Header.Set("Content-Type", "application/json")
		request.Header.Set("Idempotency-Key", strconv.Itoa(number))
		request.GetBody = nil // Otherwise net/http repeats a failed request that has this header.
		err = l.do(request, &accepted)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.rejected, l.rejection = l.rejected+1, cmp.Or(l.rejection, err)
		return
	}
	l.due[accepted.OrderID] = due
}

// awaitOrders waits until all accepted orders that were due by the cutoff are complete.
func (l *orderLoad) awaitOrders(ctx context.Context, cutoff func() time.Time) error {
	return l.await(ctx, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		oldest, since := "", cutoff()
		for id, due := range l.due {
			if _, ok := l.completed[id]; !ok && !due.After(since) {
				oldest, since = id, due
			}
		}
		if oldest != "" {
			return fmt.Errorf("order %s is incomplete", oldest)
		}
		return nil
	})
}
