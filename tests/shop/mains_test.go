package shop_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestEachProgramBuildsAlone(t *testing.T) {
	for _, role := range shop.Roles() {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "../../services/shop/cmd/shop-"+role).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		for _, other := range shop.Roles() {
			imported := slices.Contains(strings.Fields(string(out)), "github.com/stela-db/stela/services/shop/"+other)
			if imported != (other == role) {
				t.Errorf("shop-%s imports package %s: %v", role, other, imported)
			}
		}
	}
}

func TestShopOfSeparatePrograms(t *testing.T) {
	if testing.Short() {
		t.Skip("links nine programs")
	}
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", dir, "../../services/shop/cmd/...").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s := &liveShop{t: t, log: startLog(t), base: reserveRoles(t)}
	s.calls = gateway.NewClient(s.base, nil)
	defer s.calls.Close()
	elsewhere, closed := testport.Loopback(testport.Reserve(t, 1)), testport.Loopback(testport.Reserve(t, 1))
	arguments := func(role string, more ...string) []string {
		// The event-sourced services do not need the log's HTTP API.
		return append([]string{"--brokers", s.log.Brokers[0], "--http", closed, "--listen", s.address(role)}, more...)
	}
	for _, line := range []string{
		"order --payment-timeout 0s", "order --price A=x", "order --price A=1,A=2", "order --currency euro",
		"payment --payment-calls 0", "inventory --stock A=0", "psp --psp-delay -1s", "psp --payment-limit x",
		"gateway --services query=1", "gateway --data x", "notification --mail x",
	} {
		words := strings.Fields(line)
		cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "shop-"+words[0]), arguments(words[0], words[1:]...)...)
		out, _ := cmd.CombinedOutput()
		if text := string(out); cmd.ProcessState.ExitCode() != 2 || strings.Count(text, "\n") != 1 || !strings.Contains(text, words[1][1:]) {
			t.Errorf("%s: status %d, %s", line, cmd.ProcessState.ExitCode(), out)
		}
	}
	flags := map[string][]string{
		event.Gateway: {"--http", s.log.HTTP[0], "--services", "query=" + elsewhere},
		event.Query:   {"--listen", elsewhere},
		event.Order:   {"--price", "A=4.50"},

		event.Notification: {"--http", s.log.HTTP[0], "--mail", s.address(event.Mail)},
		event.Mail:         {"--http", s.log.HTTP[0]},
	}
	for _, role := range shop.Roles() {
		p, _ := testcluster.Run(t, process.Config{Path: filepath.Join(dir, "shop-"+role), Args: arguments(role, flags[role]...), Dir: dir})
		defer testcluster.Stop(t, p)
	}
	s.order("o", 3)
	if ledger, err := provider.NewClient(s.address(psp.Name), nil).Ledger(t.Context(), ""); err != nil || ledger.ChargedMinor != 3*450 {
		t.Errorf("ledger %+v, %v", ledger, err)
	}
	for _, role := range []string{event.Order, event.Payment, event.Inventory, event.Shipping, event.Query} {
		out, err := exec.CommandContext(t.Context(), filepath.Join(dir, "shop-"+role), "plan", "--brokers", s.log.Brokers[0]).CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), role+": safe\neach instance") || !strings.HasSuffix(string(out), "\nrollback: works\n") {
			t.Errorf("the plan of %s is %q: %v", role, out, err)
		}
	}
	outbox := web.NewClient(s.address(event.Mail), nil)
	defer outbox.Close()
	s.until("three mails", func() bool {
		var mails []api.SentMail
		_, err := outbox.Do(t.Context(), web.Call{Path: "/v1/mails", Into: &mails})
		return err == nil && len(mails) == 3
	})
}
