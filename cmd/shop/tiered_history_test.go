package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/tests/testtier"
)

func TestShopOnTieredTopics(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for an erasure in the tier; runs in `make long`, which is part of CI")
	}
	tier := &testtier.Tier{Dir: t.TempDir()}
	s := newShop(t, 3, "--tier", tier.Dir)
	s.cluster.StartAll()
	s.up(shop.Roles()...)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.Brokers()...))
	s.check(err)
	defer kafka.Close()
	admin := kadm.NewClient(kafka)
	topics, err := admin.ListTopics(t.Context())
	names := slices.DeleteFunc(topics.Names(), func(name string) bool { return strings.HasSuffix(name, "-checkpoints") }) // They are compacted.
	if !slices.Contains(topics.Names(), event.OrderKeys) {
		t.Fatalf("got the topics %v (%v), want the keys among them", topics.Names(), err)
	}
	expect := func(want string, args ...string) {
		t.Helper()
		if out, problem, status := s.run(args...); status != 0 || !strings.Contains(out+problem, want) {
			t.Fatalf("shop %v: status %d, want %q:\n%s%s", args, status, want, out, problem)
		}
	}
	verify := func(order string) {
		t.Helper()
		s.orderAndAwait(order, 1, audit.Shipped)
		testtier.Drain(t, admin, names...)
		s.rebuild()
		expect("", "audit")
	}
	for round := range 5 {
		testtier.Drain(t, admin, names...)
		for _, customer := range []string{"bob", "eve"} {
			expect("Mill Lane", "submit", "--id", fmt.Sprint(customer, round), "--sku", "A", "--customer", customer, "--ship-to", "12 Mill Lane", "--wait")
		}
	}
	verify("before")
	s.checkRepeatedImport(event.OrderCommands)

	erased, kept := s.keyOf("eve"), s.keyOf("bob")
	if tier.SlicesWith(erased) == 0 {
		t.Fatal("no slice has the key before its erasure")
	}
	expect("erased", "forget", "eve")
	if tier.SlicesWith(erased) > 0 || tier.SlicesWith(kept) == 0 {
		t.Errorf("%d slices have the erased key, and %d the other one", tier.SlicesWith(erased), tier.SlicesWith(kept))
	}
	s.stopAll()
	if files := s.filesWith(erased); len(files) > 0 {
		t.Errorf("the erased key is in %v", files)
	}
	s.cluster.StartAll()
	s.up(shop.Roles()...)
	expect("(forgotten)", "get", "eve0")
	expect("Mill Lane", "get", "bob0")
	verify("after")
	t.Logf("%d topics are in %d slices", len(names), tier.SlicesWith(""))
}

// checkRepeatedImport checks that the command and the HTTP API recognize the events that a topic has.
func (s *testShop) checkRepeatedImport(topic string) {
	s.t.Helper()
	stela := func(args ...string) []byte {
		return s.stela(append(args, "--brokers", s.cluster.Kafka(1), "--http", s.cluster.HTTP(1))...)
	}
	before, file := stela("topic", "export", topic), filepath.Join(s.t.TempDir(), "export.jsonl")
	s.check(os.WriteFile(file, before, 0o600))
	stela("topic", "import", topic, file)
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "http://"+s.cluster.HTTP(2)+"/v1/topics/"+topic+"/records", bytes.NewReader(before))
	s.check(err)
	request.Header.Set("Content-Type", "application/jsonl")
	response, err := http.DefaultClient.Do(request)
	s.check(err)
	defer response.Body.Close()
	lines := func(b []byte) int { return bytes.Count(b, []byte("\n")) }
	if after := stela("topic", "export", topic); response.StatusCode >= 300 || lines(before) < 11 || lines(after) != lines(before) {
		s.t.Errorf("%s; the export had %d lines, and now has %d", response.Status, lines(before), lines(after))
	}
}

// keyOf returns a customer's encryption key as it is stored.
func (s *testShop) keyOf(customer string) string {
	s.t.Helper()
	log, err := client.New(s.cluster.ClientConfig())
	s.check(err)
	defer log.Close()
	events, err := log.Stream(event.OrderKeys, customer).All(s.t.Context())
	s.check(err)
	var data struct{ Key string }
	s.check(json.Unmarshal(events[0].Data, &data))
	return data.Key
}
