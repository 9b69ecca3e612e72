package main

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
)

// filesWith searches the directories of the nodes and of the services.
func (s *testShop) filesWith(text string) (files []string) {
	s.t.Helper()
	s.check(filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(text)) {
			files = append(files, path)
		}
		return err
	}))
	return files
}

func TestForgetCustomer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes and waits for an erasure")
	}
	s := newShop(t, 1)
	s.cluster.StartAll()
	s.up(shop.Roles()...)
	expect := func(status int, want string, args ...string) {
		t.Helper()
		if out, problem, got := s.run(args...); got != status || !strings.Contains(out+problem, want) {
			t.Fatalf("shop %v: status %d, want %d and %q:\n%s%s", args, got, status, want, out, problem)
		}
	}
	submit := func(id, customer, address, want string) {
		t.Helper()
		expect(0, want, "submit", "--id", id, "--sku", "A", "--customer", customer, "--ship-to", address, "--wait")
	}
	log, err := client.New(s.cluster.ClientConfig())
	s.check(err)
	defer log.Close()
	keys := map[string]string{}
	for _, customer := range []string{"ada", "bob"} {
		submit(customer+"-1", customer, "12 Mill Lane", "12 Mill Lane")
		events, err := log.Stream(event.OrderKeys, customer).All(t.Context())
		s.check(err)
		var data struct{ Key string }
		s.check(json.Unmarshal(events[0].Data, &data))
		keys[customer] = data.Key
	}

	expect(0, "erased", "forget", "ada")
	expect(0, "(forgotten)", "get", "ada-1")
	expect(0, "10.00", "get", "ada-1")
	expect(0, "$forgotten", "history", "ada-1", "-o", "json")
	expect(0, "12 Mill Lane", "get", "bob-1")
	submit("ada-2", "ada", "3 Quay Street", "3 Quay Street")
	submit("ada-1", "ada", "12 Mill Lane", "(forgotten)")
	expect(0, "", "audit")
	s.rebuild()
	expect(1, "no key and no orders", "forget", "eve")

	_, err = log.Stream(event.OrderCommands, "old").Append(t.Context(), client.ExpectNone, client.Event{
		ID: "old", Type: "order.submitted", Source: event.Source(event.Gateway), Time: time.Now(),
		Data: []byte(`{"orderId":"old","customerId":"eve","lines":[{"sku":"A","qty":1}],"currency":"EUR","shipTo":{"street":"Plain Road"}}`),
	})
	s.check(err)
	expect(1, "in plain text: old", "forget", "eve")

	// The order service refuses these orders, but their records stay in the log.
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.Brokers()...), kgo.DefaultProduceTopic(event.OrderEvents))
	s.check(err)
	defer producer.Close()
	s.check(producer.ProduceSync(t.Context(),
		kgo.StringRecord(`{"orderId":"d1","total":5,"customerId":"dan","shippingAddress":"Other Road"}`),
		kgo.KeyStringRecord("k", `{"orderId":"d2","total":5,"customerId":"dan","ship_to":"Other Road"}`),
	).FirstErr())
	for _, want := range []string{"in plain text: d1, d2", "without a key", `under the key "k"`} {
		expect(1, want, "forget", "dan")
	}

	s.stopAll()
	// What must still be there shows that the search would find the rest.
	for text, want := range map[string]bool{"Mill Lane": false, "Quay Street": false, keys["ada"]: false, keys["bob"]: true, "Plain Road": true} {
		if files := s.filesWith(text); len(files) > 0 != want {
			t.Errorf("%q is in the files %v", text, files)
		}
	}
}

func TestForgetRefusesToGuess(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := newShop(t, 1)
	s.cluster.StartAll()
	s.up(event.Order)
	if out, problem, status := s.run("forget", ""); status != 2 {
		t.Errorf("without a customer: status %d: %s%s", status, out, problem)
	}

	// The test's cluster takes the place of the default one, and the named gateway is down.
	f := forget{customer: "ada", globalFlags: &globalFlags{Brokers: s.cluster.Brokers(), HTTP: s.cluster.HTTPAddresses(), Gateway: s.base}}
	if err := f.run(t.Context()); err == nil || !strings.Contains(err.Error(), "nothing was erased") {
		t.Errorf("with --gateway alone: %v", err)
	}
	if _, problem, _ := s.run("forget", "ada"); !strings.Contains(problem, "no key and no orders") {
		t.Errorf("with --brokers: %s", problem)
	}
}
