package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindSaga.
const (
	partLightLoad = "light load"
	partFullLoad  = "full load"
)

// sagaPause follows each load. The system finishes its work meanwhile, and the provider sees late duplicates.
const sagaPause = time.Second

// A shopSystem is a System that runs services.
type shopSystem interface {
	// shopProgram returns the path of the services' program.
	shopProgram() (string, error)
	// startSaga starts the saga's application, which calls the provider at a URL, and waits until it is ready.
	// It returns the URL that takes an order, with %s for the order's id.
	startSaga(ctx context.Context, s *shop, provider string) (string, error)
}

func (*Stela) startSaga(ctx context.Context, s *shop, provider string) (string, error) {
	err := s.startApplication("saga", provider, "--", "--listen", roleAddress(s.port, "gateway"), "--data", filepath.Join(s.cluster.dir, "saga"),
		"--brokers", strings.Join(s.cluster.Brokers, ","), "--http", strings.Join(s.cluster.HTTP, ","))
	if err != nil {
		return "", err
	}
	return s.url("gateway", "/orders/%s/place"), s.await(ctx, func() error { return s.get(ctx, s.url("gateway", "/readyz"), nil) })
}

// startApplication starts the one process that has all steps of the saga.
func (s *shop) startApplication(args ...string) error {
	s.services.Nodes = []*Node{{name: "saga", Command: process.Config{Path: s.program, Args: args}}}
	return s.services.Start(s.cluster.log)
}

// post sends a value as JSON, with an idempotency key unless that is empty.
func (s *shop) post(ctx context.Context, url, key string, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}
	return s.do(request, nil)
}

// A sagaLoad places orders, and learns from the provider when they have finished.
type sagaLoad struct {
	*shop
	provider *sagaProvider
	orderURL string
}

// saga measures the order saga at a fixed rate, and then at full load.
func (s *shop) saga(ctx context.Context) error {
	listener, err := net.Listen("tcp", roleAddress(s.port, "psp"))
	if err != nil {
		return fmt.Errorf("start the provider: %w", err)
	}
	l := &sagaLoad{shop: s, provider: newSagaProvider(s.config.Keys)}
	server := &http.Server{Handler: l.provider, ReadHeaderTimeout: limit}
	defer func() { _ = server.Close() }()      // The turn is over.
	go func() { _ = server.Serve(listener) }() // If it fails, the orders do not finish.
	if l.orderURL, err = s.peer.System.(shopSystem).startSaga(ctx, s, s.url("psp", "")); err != nil {
		return err
	}
	s.reportProgress("warm up", 0)
	if _, err := l.place(ctx, s.config.Warm, 0, newHistogram()); err != nil {
		return err
	}
	if err := sleep.For(ctx, sagaPause); err != nil {
		return err
	}
	if err := l.measurePart(ctx, partLightLoad, int64(s.config.Limit.Seconds()*float64(s.config.Rate)), s.config.Rate); err != nil {
		return err
	}
	return l.measurePart(ctx, partFullLoad, s.config.Records, 0)
}

// measurePart measures a load, and reports it if every order so far has finished exactly once.
func (l *sagaLoad) measurePart(ctx context.Context, part string, orders int64, rate int) error {
	l.reportProgress(part, 0)
	latency := newHistogram()
	m, err := l.measureCosts(ctx, func() (int64, error) { return l.place(ctx, orders, rate, latency) })
	if err != nil {
		return err
	}
	if err := cmp.Or(sleep.For(ctx, sagaPause), l.provider.verify()); err != nil {
		return err
	}
	m.part, m.latency = part, latency.Distribution()
	latencyFigures(m.figures, m.latency)
	return l.report(m)
}

// place places orders at a rate, or with 0 as fast as they finish, with at most Config.Outstanding in flight. It
// places none after Config.Limit, and returns their number when all have finished.
func (l *sagaLoad) place(ctx context.Context, orders int64, rate int, latency *histogram) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, l.config.Limit+limit)
	defer cancel()
	running, ctx := errgroup.WithContext(ctx)
	plan := schedule{start: time.Now(), rate: rate}
	var next, finished atomic.Int64
	for range l.config.Outstanding {
		running.Go(func() error {
			for i := next.Add(1) - 1; i < orders; i = next.Add(1) - 1 {
				due, err := plan.wait(ctx, i)
				if err == nil {
					err = l.placeOne(ctx)
				}
				if err != nil {
					return err
				}
				latency.Record(time.Since(due))
				if finished.Add(1); time.Since(plan.start) > l.config.Limit {
					break
				}
			}
			return nil
		})
	}
	err := running.Wait()
	return finished.Load(), cmp.Or(l.check(), err)
}

// placeOne sends a new order, and waits for its confirmation.
func (l *sagaLoad) placeOne(ctx context.Context) error {
	order, confirmed := l.provider.newOrder()
	if err := l.post(ctx, fmt.Sprintf(l.orderURL, order.ID), order.ID, order); err != nil {
		return err
	}
	select {
	case <-confirmed:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("order %s was not confirmed: %w", order.ID, ctx.Err())
	}
}
