package provider

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

// While one call reads the registration of a lost provider, which may take long, others use the last known address.
func TestLostProviderDelaysNoOthers(t *testing.T) {
	requested := make(chan struct{}, 100)
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
		requested <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	config := client.Config{Brokers: []string{"log:9092"}, HTTP: []string{"log:9644"}, Dial: hang}
	log, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	found := NewFinder(log, config, "psp:8094", slog.New(slog.DiscardHandler))
	found.resolved, found.unreachable = true, true
	asking, cancel := context.WithCancel(t.Context())
	first := make(chan error, 1)
	go func() {
		_, _, err := found.Get(asking)
		first <- err
	}()
	<-requested
	second := make(chan error, 1)
	go func() {
		_, _, err := found.Get(t.Context())
		second <- err
	}()
	select {
	case err := <-second:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("a call waits for the question of another")
	}
	cancel()
	if err := <-first; err != nil {
		t.Errorf("the known address is not used when the log is not responding: %v", err)
	}
}
