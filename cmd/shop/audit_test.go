package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

func TestProcessAudit(t *testing.T) {
	s := newShop(t, 1)
	expect := func(status int, pattern string, flags ...string) {
		t.Helper()
		out, problem, got := s.run(append([]string{"audit"}, flags...)...)
		if got != status || !regexp.MustCompile(pattern).MatchString(out+problem) || strings.Contains(out, "\x1b") {
			t.Errorf("audit %v: status %d, want %d and %q:\n%s%s", flags, got, status, pattern, out, problem)
		}
	}
	expect(2, "use 0s or more", "--stuck-after", "-1s")
	expect(2, "give one of them", "--ledger", s.dir, "--provider", s.base)
	s.cluster.StartAll()
	s.up("gateway", "order", "inventory", "shipping", "query", "psp")
	customers := &testshop.Customers{Gateways: []string{s.base}}
	customers.Place(t, 20)()
	expect(0, `ends +ok, \d+ in flight`, "--stuck-after", "1h")
	expect(1, `ends +\S+ +order-9 +order order-9 has waited`, "--stuck-after", "0s")

	s.up("payment")
	customers.AwaitEnd(t, s.common()...)
	expect(0, `order-3 +declined`, "--stuck-after", "0s", "--orders", "--provider", s.address(psp.Name))
	ledger, node := filepath.Join(s.data(), psp.Name), s.cluster.Directory(1)
	expect(1, "in use.*--provider", "--ledger", ledger)

	_, err := provider.NewClient(s.address(psp.Name), nil).Charge(t.Context(), provider.Charge{Key: "\x1b[2Jstranger", AmountMinor: 5, Currency: "EUR"})
	s.check(err)
	const found = `(?s)money +payment-events +\S+stranger.*charged 0.05 EUR.*the audit failed \(violations: 1\)`
	expect(1, found)
	s.cluster.StopAll()
	before := s.directory(node)
	expect(1, found, "--from-disk", node) // The provider still runs.
	s.stopAll()
	expect(1, found, "--from-disk", node)
	expect(1, found, "--from-disk", node, "--ledger", ledger)
	expect(1, "has no ledger; name", "--from-disk", node, "--ledger", s.dir)
	other := filepath.Join(s.data(), "order")
	expect(1, "does not have the ledger that is registered", "--from-disk", node, "--ledger", other)
	if s.directory(node) != before {
		t.Error("the audit changed the node's directory")
	}
}

func TestDeniedTopicNamesTheNextStep(t *testing.T) {
	var line strings.Builder
	report(&line, nil, kerr.TopicAuthorizationFailed)
	if !strings.Contains(line.String(), "stela acl allow") {
		t.Error(line.String())
	}
}
