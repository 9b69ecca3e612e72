package services

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/payment"
)

// A call to the provider ends with its context, even if neither the provider nor the log responds. Otherwise the
// service could not stop.
func TestProviderCallsEnd(t *testing.T) {
	away := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no such host") }
	config := Config{Client: client.Config{Brokers: []string{"log:9092"}, HTTP: []string{"log:9644"}, Dial: away}}.withDefaults()
	log, err := client.New(config.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	provider := config.provider(log)
	ended := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := provider.Charge(ctx, "1", payment.Request{AmountMinor: 1, Currency: "EUR"})
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("charged without a provider")
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the call goes on after its context has ended")
	}
}

// While one call reads the registration of a lost provider, which may take long, others use the last known address.
func TestLostProviderDelaysNoOthers(t *testing.T) {
	requested := make(chan struct{}, 100)
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
		requested <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	config := Config{Client: client.Config{Brokers: []string{"log:9092"}, HTTP: []string{"log:9644"}, Dial: hang}}.withDefaults()
	log, err := client.New(config.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	found := config.findProvider(log)
	found.resolved, found.unreachable = true, true
	asking, cancel := context.WithCancel(t.Context())
	first := make(chan error, 1)
	go func() {
		_, _, err := found.get(asking)
		first <- err
	}()
	<-requested
	second := make(chan error, 1)
	go func() {
		_, _, err := found.get(t.Context())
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
