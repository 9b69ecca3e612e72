package shop_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/services/state"
)

// All instances on one log use one payment provider, even if the second one has a copy of the first one's data.
func TestInstancesShareOneProvider(t *testing.T) {
	log := startLog(t)
	first := start(t, log, vfs.NewMem())
	second := start(t, log, vfs.NewMem())
	third := start(t, log, vfs.NewMem(), event.Payment)
	first.order("first", 5)
	second.order("second", 5)
	ledger := func(s *liveShop) (page provider.Ledger) {
		c := provider.NewClient(s.address(psp.Name), nil)
		s.until("a ledger", func() (ok bool) {
			var err error
			page, err = c.Ledger(t.Context(), "")
			return err == nil
		})
		return page
	}
	if a, b := ledger(first), ledger(second); a.Count != 10 || a.ChargedMinor != 10_000 || b.Count != a.Count || b.ChargedMinor != a.ChargedMinor {
		t.Errorf("the first provider charged %d for %d, the second %d for %d", a.ChargedMinor, a.Count, b.ChargedMinor, b.Count)
	}
	if _, err := provider.NewClient(second.address(psp.Name), nil).Void(t.Context(), "nothing"); err != nil {
		t.Error(err)
	}
	if page := ledger(first); page.Count != 11 {
		t.Errorf("there are two ledgers")
	}
	third.stop()
	second.stop()
	first.stop()

	// Without the first provider, its charges are unknown.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := shop.Run(ctx, shop.Config{Client: log, Data: "shop", FS: second.fs, Address: second.base})
	if !errors.Is(err, shop.ErrOtherProvider) {
		t.Errorf("a second provider started: %v", err)
	}
	// The provider may have another address.
	moved := start(t, log, first.fs)
	moved.order("moved", 2)
	if page := ledger(moved); page.Count != 13 {
		t.Errorf("after it moved the provider knows %d payments", page.Count)
	}
}

// A provider of the release with feature level 0 is not registered. A second one is not started, but one with its data directory is.
func TestProviderOfAnEarlierRelease(t *testing.T) {
	config := startLog(t)
	log, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := log.CreateTopics(t.Context(), shop.Topics()...); err != nil {
		t.Fatal(err)
	}
	captured := client.Event{ID: "1", Type: event.PaymentCaptured{}.EventType(), Source: event.Source(event.Payment), Time: time.Now(), Data: []byte(`{"orderId":"1"}`)}
	if _, err := log.Stream(event.PaymentEvents, "1").Append(t.Context(), client.ExpectAny, captured); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	err = shop.Run(ctx, shop.Config{Client: config, Data: "shop", FS: vfs.NewMem(), Address: "127.0.0.1:14900"})
	if !errors.Is(err, shop.ErrOtherProvider) {
		t.Errorf("a second provider started: %v", err)
	}
	upgraded := vfs.NewMem()
	ledger, err := state.Open(shop.Config{Data: "shop", FS: upgraded}.StateOf(psp.Name))
	if err == nil {
		err = ledger.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	start(t, config, upgraded, psp.Name)
}
