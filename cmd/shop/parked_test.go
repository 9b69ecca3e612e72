package main

import (
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
)

// Events of a newer release stay parked through kill -9 and rebuilds, while orders are processed, until they are
// dropped.
func TestProcessParked(t *testing.T) {
	s := newShop(t, 1)
	s.cluster.StartAll()
	s.up("gateway", "payment", "inventory", "shipping", "query", "psp")
	s.up("order")
	log, err := client.New(client.Config{Brokers: []string{s.cluster.Kafka(1)}, HTTP: []string{s.cluster.HTTP(1)}})
	s.check(err)
	defer log.Close()
	for _, id := range []string{"future-1", "future-2"} {
		e := client.Event{ID: id, Type: "order.gift_wrapped", Source: event.Source(event.Order), Time: time.Now(), Data: []byte(`{}`)}
		_, err := log.Stream(event.OrderEvents, id).Append(t.Context(), client.ExpectNone, e)
		s.check(err)
		_, _, err = s.submit(gateway.NewOrder{OrderID: id, CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}, "")
		s.check(err)
	}
	wanted := s.submitOrders("first", 14)
	s.roles["order"].Kill()
	delete(s.roles, "order")
	s.up("order")
	s.waitForFinalStatus(wanted)
	s.waitUntilIdle()
	s.rebuild()

	var parked []parkedService
	s.runJSON(&parked, "parked", "list", "order")
	if len(parked) != 1 || len(parked[0].Records) != 4 || parked[0].Records[0].Type != "order.gift_wrapped" || !strings.Contains(parked[0].Records[0].Reason, "does not know order.gift_wrapped") {
		t.Errorf("parked: %+v", parked)
	}
	if out, problem, status := s.run("parked"); status != 0 || !strings.Contains(out, "future-1") {
		t.Errorf("shop parked: status %d, %s%s", status, out, problem)
	}
	testShop, err := s.gateway.Status(t.Context())
	s.check(err)
	for _, service := range testShop.Services { // The console prints commands in this form.
		if role := service.Service; role == "order" || role == "payment" {
			out, problem, status := s.run("parked", "--service", service.Address)
			if status != 0 || !strings.Contains(out, role) || role == "payment" && strings.Contains(out, "\norder ") {
				t.Errorf("parked at the address of %s: status %d, %s%s", role, status, out, problem)
			}
			if _, problem, status := s.run("calls", "retry", "--state", "failing", "--reason", "r", "--service", service.Address); status != 0 {
				t.Errorf("a retry at the address of %s: status %d, %s", role, status, problem)
			}
		}
	}
	if _, problem, status := s.run("parked", "drop", "order"); status != 2 || !strings.Contains(problem, "which events?") {
		t.Errorf("drop without a choice: status %d, %s", status, problem)
	}
	var results []parkedResult
	s.runJSON(&results, "parked", "replay")
	s.runJSON(&results, "parked", "drop", "order", "--key", "future-1")
	if len(results) != 1 || results[0].Left == 0 {
		t.Errorf("dropped: %+v", results)
	}
	for _, role := range []string{"payment", "inventory", "shipping", "query"} {
		s.runJSON(&results, "parked", "drop", role, "--key", "future-1")
	}
	s.waitForFinalStatus(map[string][]string{"future-1": {api.Shipped}})
	s.waitUntilIdle()
	s.rebuild()
	s.stopAll()
	s.rebuild("--from-disk", s.cluster.Directory(1))
	s.runJSON(&parked, "parked", "list", "order")
	if len(parked) != 1 || len(parked[0].Records) != 2 || parked[0].Records[0].Key != "future-2" {
		t.Errorf("parked in the directory: %+v", parked)
	}

	// The drops are in the log, so they outlive the databases.
	before := s.digests()
	s.check(os.RemoveAll(s.data()))
	s.runJSON(new([]rebuildResult), "rebuild", "--all", "--from-disk", s.cluster.Directory(1))
	if after := s.digests(); !maps.Equal(before, after) {
		t.Errorf("digests %v, after a rebuild without databases %v", before, after)
	}
}
