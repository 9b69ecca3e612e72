package shop_test

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
)

// tryRun runs a shop that is expected to end with an error.
func tryRun(t *testing.T, config shop.Config) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	config.Data = "shop"
	err := shop.Run(ctx, config)
	if ctx.Err() != nil {
		t.Error("it started")
	}
	return err
}

func (s *liveShop) ledger() (page provider.Ledger) {
	c := provider.NewClient(s.address(psp.Name), nil)
	s.until("a ledger", func() bool {
		var err error
		page, err = c.Ledger(s.t.Context(), "")
		return err == nil
	})
	return page
}

func registrations(t *testing.T, config client.Config) int {
	t.Helper()
	log, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	events, err := log.Stream("payment-provider", "provider").All(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return len(events)
}

// A shop whose ports are in use changes nothing.
func TestTakenPortsChangeNoProvider(t *testing.T) {
	log := startLog(t)
	s := start(t, log, vfs.NewMem())
	s.order("before", 2)
	before := registrations(t, log)
	for name, roles := range map[string][]string{"all roles": nil, "the provider alone": {psp.Name}} {
		if err := tryRun(t, shop.Config{Client: log, FS: vfs.NewMem(), Address: s.base, Roles: roles}); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%s: %v", name, err)
		}
	}
	s.stop()
	taken, err := net.Listen("tcp", s.address(event.Order))
	if err != nil {
		t.Fatal(err)
	}
	if err := tryRun(t, shop.Config{Client: log, FS: vfs.NewMem(), Address: s.base}); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("one port of another service: %v", err)
	}
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	if after := registrations(t, log); after != before {
		t.Errorf("%d providers were registered meanwhile", after-before)
	}
	s.run()
	s.calls = gateway.NewClient(s.base, nil)
	s.order("after", 2)
	if page := s.ledger(); page.Count != 4 {
		t.Errorf("the provider knows %d payments", page.Count)
	}
}

// A provider with another ledger does not replace the first one unless told to, not even at the same address.
func TestNewLedgerAtTheSameAddress(t *testing.T) {
	log := startLog(t)
	s := start(t, log, vfs.NewMem())
	s.stop()
	retained := vfs.NewMem()
	s.fs = retained // no payment was requested yet, so a new ledger is fine
	s.run()
	s.calls = gateway.NewClient(s.base, nil)
	s.order("kept", 2)
	s.stop()

	for name, roles := range map[string][]string{"all roles": nil, "the provider alone": {psp.Name}} {
		err := tryRun(t, shop.Config{Client: log, FS: vfs.NewMem(), Address: s.base, Roles: roles})
		if !errors.Is(err, shop.ErrOtherProvider) {
			t.Errorf("%s started with an empty ledger: %v", name, err)
		}
	}
	s.run()
	s.calls = gateway.NewClient(s.base, nil)
	s.order("again", 2)
	if page := s.ledger(); page.Count != 4 {
		t.Errorf("the provider knows %d payments", page.Count)
	}
}

// A provider with a copy of the ledger does not charge while the original one runs.
func TestCopiedLedger(t *testing.T) {
	log := startLog(t)
	first := start(t, log, vfs.NewMem())
	first.order("first", 2)
	copied := vfs.NewMem()
	if ok, err := vfs.Clone(first.fs, copied, "shop/psp", "shop/psp", vfs.CloneTryLink); !ok || err != nil {
		t.Fatal(ok, err)
	}
	second := start(t, log, copied)
	second.order("second", 2)
	if _, err := provider.NewClient(second.address(psp.Name), nil).Void(t.Context(), "nothing"); err != nil {
		t.Error(err)
	}
	if a, b := first.ledger(), second.ledger(); a.Count != 5 || b.Count != 5 {
		t.Errorf("one provider knows %d payments, the other %d", a.Count, b.Count)
	}
}
