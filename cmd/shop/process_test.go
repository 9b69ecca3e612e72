package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

// submitOrders submits orders of all kinds and returns the expected statuses of each.
func (s *testShop) submitOrders(prefix string, count int) map[string][]string {
	s.t.Helper()
	wanted := map[string][]string{}
	var wait sync.WaitGroup
	for i := range count {
		id := fmt.Sprintf("%s-%d", prefix, i)
		order := gateway.NewOrder{OrderID: id, CustomerID: fmt.Sprintf("c%d", i%3), Lines: []gateway.NewLine{{SKU: "A", Quantity: 2}, {SKU: "B", Quantity: 1}}}
		switch {
		case i%7 == 3:
			order.PaymentMethod, wanted[id] = "declined:stolen_card", []string{api.Declined}
		case i%7 == 4:
			order.Lines[0].SKU, wanted[id] = "NOTHING", []string{api.Rejected}
		case i%7 == 5:
			order.Lines[0].SKU, wanted[id] = "SCARCE", []string{api.Shipped, api.Refunded}
		default:
			wanted[id] = []string{api.Shipped}
		}
		wait.Go(func() {
			if _, _, err := s.submit(order, ""); err != nil {
				s.t.Errorf("submit %s: %v", id, err)
			}
		})
	}
	wait.Wait()
	return wanted
}

// waitForFinalStatus waits until every order has one of its expected statuses.
func (s *testShop) waitForFinalStatus(wanted map[string][]string) {
	s.t.Helper()
	for id, ends := range wanted {
		var view api.View
		s.cluster.Eventually("the end of order "+id, func(ctx context.Context) (err error) {
			view, err = s.gateway.Order(ctx, id, gateway.GetOptions{Until: api.Shipped, Wait: 5 * time.Second})
			if err == nil && !api.IsFinal(view.Status) {
				err = fmt.Errorf("the order is %s", view.Status)
			}
			return err
		})
		if !slices.Contains(ends, view.Status) {
			s.t.Errorf("order %s is %q, want %v", id, view.Status, ends)
		}
	}
}

// produce writes a record without key and headers.
func (s *testShop) produce(value string) {
	s.t.Helper()
	k, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.Kafka(1)), kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1))
	s.check(err)
	defer k.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	s.check(k.ProduceSync(ctx, &kgo.Record{Topic: event.OrderEvents, Value: []byte(value)}).FirstErr())
}

// Orders of all kinds pass through all services while payment is killed and its directory deleted. Then every state is
// rebuilt, through the protocol and from the segment files of a stopped node.
func TestProcessOrders(t *testing.T) {
	s := newShop(t, 1)
	s.cluster.StartAll()
	s.up("gateway", "order", "inventory", "shipping", "query", "psp")
	s.up("payment")

	wanted := s.submitOrders("first", 35)
	s.produce(`{"orderId":"9827","total":129.00,"status":"CREATED"}`)
	s.produce(`{"orderId":"9828","total":"a lot"}`)
	s.produce(`no json at all`)
	wanted["9827"] = []string{api.Shipped}
	s.roles["payment"].Kill()
	s.check(os.RemoveAll(filepath.Join(s.data(), "payment")))
	maps.Copy(wanted, s.submitOrders("second", 14)) // accepted while payment is down
	delete(s.roles, "payment")
	s.up("payment")
	s.waitForFinalStatus(wanted)
	s.waitUntilIdle()
	s.checkMoney(wanted)
	s.checkTheArticlesOrder()
	s.checkIdempotency()
	s.waitForFinalStatus(s.submitOrders("third", 7))
	s.waitUntilIdle()

	live := s.digests()
	s.rebuild()
	s.rebuild("--switch=false")
	s.stopAll()
	before := s.directory(s.cluster.Directory(1))
	s.rebuild("--from-disk", s.cluster.Directory(1))
	if after := s.directory(s.cluster.Directory(1)); after != before {
		t.Error("reading the node's directory changed it")
	}
	s.check(os.RemoveAll(filepath.Join(s.cluster.Directory(1), "index")))
	s.rebuild("--from-disk", s.cluster.Directory(1))

	s.check(os.RemoveAll(s.data()))
	_, problem, status := s.run("rebuild", "--all", "--verify", "--from-disk", s.cluster.Directory(1))
	if status != 1 || !strings.Contains(problem, "there is nothing to compare with; omit --verify") || strings.Count(problem, "\n") != 1 {
		t.Errorf("verified against nothing: status %d, %q", status, problem)
	}
	if _, err := os.Stat(filepath.Join(s.data(), "order")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a state was installed: %v", err)
	}
	var results []rebuildResult
	s.runJSON(&results, "rebuild", "--all", "--from-disk", s.cluster.Directory(1))
	for _, r := range results {
		if r.State != "installed" {
			t.Errorf("after all directories were deleted: %+v", r)
		}
	}
	if rebuilt := s.digests(); !maps.Equal(live, rebuilt) {
		t.Errorf("live %v\nrebuilt from disk %v", live, rebuilt)
	}
}

// waitUntilIdle waits until all services have processed everything. Services are queried one after the other and may
// create work for each other, so two consecutive rounds without lag must have the same offsets.
func (s *testShop) waitUntilIdle() {
	s.t.Helper()
	before := ""
	s.cluster.Eventually("idle services", func(ctx context.Context) error {
		status, err := s.gateway.Status(ctx)
		// Parked events degrade the status, but they are not work.
		busy := slices.ContainsFunc(status.Causes, func(cause string) bool { return !strings.Contains(cause, "has parked events") })
		offsets, idle := "", err == nil && (status.Status == "ok" || len(status.Causes) > 0 && !busy)
		for _, service := range status.Services {
			idle = idle && service.LagEvents == 0
			offsets += service.Cut + "\n"
		}
		if idle && offsets == before {
			return nil
		}
		if before = offsets; !idle {
			before = ""
		}
		return errors.Join(fmt.Errorf("the status is %+v", status), err)
	})
}

// checkMoney compares the read model with an audit of the log and the ledger.
func (s *testShop) checkMoney(wanted map[string][]string) {
	s.t.Helper()
	report := testshop.Audit(s.t, s.common()...)
	var shipped int64
	scarce := 0
	for id := range wanted {
		view, err := s.order(id, gateway.GetOptions{})
		s.check(err)
		isShipped := view.Status == api.Shipped
		if isShipped != (report.Orders[id] == audit.Shipped) || isShipped && view.Payment.Captured.Minor != view.Total.Minor {
			s.t.Errorf("the audit says %q about %+v", report.Orders[id], view)
		}
		if isShipped {
			shipped += view.Total.Minor
		}
		if isShipped && len(view.Lines) > 0 && view.Lines[0].SKU == "SCARCE" {
			scarce++
		}
	}
	if money := report.Money["EUR"]; money.ChargedMinor-money.RefundedMinor != shipped {
		s.t.Errorf("the shipped orders cost %d, and the ledger has %+v", shipped, money)
	}
	if scarce != 1 { // three pieces, orders of two
		s.t.Errorf("%d orders of the scarce article were shipped", scarce)
	}
}

// checkTheArticlesOrder checks the order from outside with all commands.
func (s *testShop) checkTheArticlesOrder() {
	s.t.Helper()
	var view api.View
	s.runJSON(&view, "get", "9827")
	if view.Status != api.Shipped || view.Total.Minor != 12900 || view.Total.Currency != "EUR" || view.Lines[0].SKU != "CUSTOM" {
		s.t.Errorf("the article's order: %+v", view)
	}
	var history []gateway.HistoryEvent
	s.runJSON(&history, "history", "9827")
	var types []string
	seen := map[string]bool{}
	for _, e := range history {
		types = append(types, e.Type)
		if e.Type != "order.placed" && !seen[e.Causation] {
			s.t.Errorf("%s comes before its cause", e.Type)
		}
		seen[e.ID] = true
	}
	for _, kind := range []string{"order.placed", "payment.requested", "payment.captured", "stock.reserved", "shipment.prepared", "shipment.dispatched", "stock.committed", "order.shipped"} {
		if !strings.Contains(strings.Join(types, " "), kind) {
			s.t.Errorf("history %v lacks %s", types, kind)
		}
	}
	s.runJSON(&view, "get", "9827", "--version", "1")
	if view.Status != api.Placed {
		s.t.Errorf("after its first event the order was %s", view.Status)
	}
	if _, problem, status := s.run("get", "9828"); status != 1 || !strings.Contains(problem, `no such order: "9828"`) || strings.Count(problem, "\n") != 1 {
		s.t.Errorf("a rejected order: status %d, %s", status, problem)
	}
	var services struct{ Services []struct{ Aside int } }
	s.runJSON(&services, "status")
	if services.Services[0].Aside != 2 {
		s.t.Errorf("%d records were rejected", services.Services[0].Aside)
	}
}

func (s *testShop) checkIdempotency() {
	s.t.Helper()
	order := gateway.NewOrder{CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}
	first, token, err := s.submit(order, "key")
	s.check(err)
	retry, tokenAgain, err := s.submit(order, "key")
	s.check(err)
	if retry.OrderID != first.OrderID || tokenAgain != token {
		s.t.Errorf("retry: %+v %s, %+v %s", first, token, retry, tokenAgain)
	}
	if view, err := s.order(first.OrderID, gateway.GetOptions{Token: token}); err != nil || view.OrderID != first.OrderID {
		s.t.Errorf("read what was written: %+v, %v", view, err)
	}
	order.Lines[0].Quantity = 2
	if _, _, err := s.submit(order, "key"); err == nil || !strings.Contains(err.Error(), "http 422") {
		s.t.Errorf("another body under the same key: %v", err)
	}
	order.OrderID = first.OrderID
	order.Lines[0].Quantity = 1
	if other, _, err := s.submit(order, "another key"); err != nil || other.OrderID != first.OrderID {
		s.t.Errorf("the same order under another key: %+v, %v", other, err)
	}
	ref := "delivery"
	for n := range 2 {
		received, requested := api.Received{}, 0
		err := s.persist(func() (err error) {
			requested++
			received, err = s.gateway.Receive(s.t.Context(), "A", 10, ref)
			return err
		})
		if err != nil || received.Duplicate != (n == 1) && requested == 1 {
			s.t.Errorf("receive %d: %+v, %v", n, received, err)
		}
	}
	err = s.persist(func() error {
		_, err := s.gateway.Receive(s.t.Context(), "A", 11, ref)
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "http 422") {
		s.t.Errorf("another delivery under the same reference: %v", err)
	}
	s.waitForFinalStatus(map[string][]string{first.OrderID: {api.Shipped}})
}

// directory returns a hash of all files below a directory.
func (s *testShop) directory(dir string) string {
	s.t.Helper()
	hash := sha256.New()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		fmt.Fprintf(hash, "%s %d %x\n", path, len(text), sha256.Sum256(text))
		return err
	})
	s.check(err)
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// Three nodes, with the leader killed while orders arrive. Then a rebuild from the directory of each stopped node, and of
// one that does not have all events.
func TestProcessThreeNodes(t *testing.T) {
	s := newShop(t, 3)
	s.cluster.StartAll()
	s.up("gateway", "order", "payment", "inventory", "shipping", "query", "psp")
	wanted := s.submitOrders("before", 21)
	log, err := client.New(s.cluster.ClientConfig())
	s.check(err)
	defer log.Close()
	leader := s.leader()
	s.cluster.Kill(leader + 1)
	early := filepath.Join(s.dir, "early")
	s.check(os.CopyFS(early, os.DirFS(s.cluster.Directory(leader+1))))
	maps.Copy(wanted, s.submitOrders("after", 21))
	s.cluster.StartAll()
	s.waitForFinalStatus(wanted)
	s.waitUntilIdle()
	s.rebuild()
	s.replicated()
	s.stopAll()
	for node := range s.cluster.Size {
		s.rebuild("--from-disk", s.cluster.Directory(node+1))
	}
	_, problem, status := s.run("rebuild", "--all", "--verify", "--from-disk", early)
	if status != 1 || !strings.Contains(problem, "the log ends before what the state has seen") || !strings.Contains(problem, "another node's directory") {
		t.Errorf("from the directory of a node that was killed early: status %d, %q", status, problem)
	}
}

// replicated waits until the logs of all nodes have the same length: a restarted node is ready before it has caught up.
func (s *testShop) replicated() {
	s.t.Helper()
	type shards struct {
		Shards []struct {
			Last uint64 `json:"last"`
		} `json:"shards"`
	}
	s.cluster.Eventually("logs of equal length", func(ctx context.Context) error {
		all := make([]shards, s.cluster.Size)
		for i, address := range s.cluster.HTTPAddresses() {
			body, err := testcluster.Get(ctx, client.Security{}, address+"/v1/cluster")
			s.check(err)
			s.check(json.Unmarshal(body, &all[i]))
		}
		if slices.ContainsFunc(all, func(one shards) bool { return !slices.Equal(one.Shards, all[0].Shards) }) {
			return fmt.Errorf("the logs end at %v", all)
		}
		return nil
	})
}

// leader returns the node that leads order-events.
func (s *testShop) leader() int {
	s.t.Helper()
	k, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.Brokers()...), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{event.OrderEvents: {0: kgo.NewOffset().AtStart()}}))
	s.check(err)
	defer k.Close()
	for {
		_, epoch, err := k.PartitionLeader(event.OrderEvents, 0)
		node, _, _ := k.PartitionLeader(event.OrderEvents, 0)
		if err == nil && epoch >= 0 && node >= 1 {
			return int(node) - 1
		}
		k.PollRecords(s.t.Context(), 1)
	}
}

// The article's snippet must work before the services have ever been started.
func TestProcessArticleFirst(t *testing.T) {
	s := newShop(t, 1)
	s.cluster.StartAll()
	s.produce(`{"orderId":"9827","total":129.00,"status":"CREATED"}`)
	s.up("gateway", "order", "payment", "inventory", "shipping", "query", "psp")
	s.waitForFinalStatus(map[string][]string{"9827": {api.Shipped}})
}

// A topic that cannot become an event store ends the services with an explanation.
func TestProcessPlainTopic(t *testing.T) {
	s := newShop(t, 1)
	s.cluster.StartAll()
	log, err := client.New(client.Config{Brokers: []string{s.cluster.Kafka(1)}, HTTP: []string{s.cluster.HTTP(1)}})
	s.check(err)
	defer log.Close()
	s.check(log.CreateTopics(t.Context(), client.Topic{Name: event.OrderEvents, Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"}}))
	_, problem, status := s.run("up", "--log-level", "error")
	want := `shop: topic "order-events" cannot become an event store: it is compacted, which drops events; set cleanup.policy=delete first: policy violation; ` +
		"if you do not need its records, delete it with 'stela topic delete order-events' and start again\n"
	if status != 1 || problem != want {
		t.Errorf("status %d, %q", status, problem)
	}
}

// Without a log, shop up waits, which it reports on one line, and then fails with another.
func TestProcessNoLog(t *testing.T) {
	s := newShop(t, 1)
	out, problem, status := s.run("up", "--role", "psp")
	progress, failure, _ := strings.Cut(problem, "\n")
	if status != 1 || out != "" || !strings.HasPrefix(progress, "waiting ") || !strings.Contains(progress, s.cluster.Kafka(1)) ||
		!strings.HasPrefix(failure, "shop: ") || !strings.Contains(failure, "start the log with 'stela serve'") || strings.Count(failure, "\n") != 1 {
		t.Errorf("status %d, %q, stdout %q", status, problem, out)
	}
}

// TestProcessUpFirst starts the services before the log.
func TestProcessUpFirst(t *testing.T) {
	s := newShop(t, 1)
	p := s.start("shop", append([]string{"up", "--role", "order"}, s.common()...)...)
	s.cluster.StartAll()
	s.ready(p, "order")
}

// Errors are one line in lower case with the next step, and the right exit status.
func TestProcessErrors(t *testing.T) {
	s := newShop(t, 1)
	for name, c := range map[string]struct {
		args   []string
		status int
		want   string
	}{
		"no gateway":             {[]string{"get", "1"}, 1, "connection refused; is it running?"},
		"nothing there":          {[]string{"digest"}, 1, "order neither runs nor has a state"},
		"unknown command":        {[]string{"sell"}, 2, `unknown command "sell"`},
		"unknown flag":           {[]string{"get", "1", "--nosuch"}, 2, "unknown flag: --nosuch"},
		"unknown role":           {[]string{"up", "--role", "cook"}, 2, `there is no role "cook"`},
		"unknown service":        {[]string{"rebuild", "gateway"}, 2, `"gateway" has no state`},
		"rebuild of nothing":     {[]string{"rebuild"}, 2, "name one service, or give --all"},
		"no article":             {[]string{"submit"}, 2, "give --sku"},
		"a bad price":            {[]string{"up", "--price", "A=1.005"}, 2, "fractions of the smallest coin"},
		"a bad time":             {[]string{"get", "1", "--at", "noon"}, 2, "is not a time"},
		"not a directory":        {[]string{"rebuild", "--all", "--from-disk", "/nowhere"}, 1, "/nowhere is not a directory"},
		"not a node's directory": {[]string{"rebuild", "--all", "--from-disk", s.dir}, 1, "not a node's data directory"},
		"output":                 {[]string{"status", "-o", "xml"}, 2, `--output is "xml"`},
	} {
		out, problem, status := s.run(c.args...)
		if status != c.status || !strings.Contains(problem, c.want) || strings.Count(problem, "\n") != 1 || !strings.HasPrefix(problem, "shop: ") || out != "" {
			t.Errorf("%s: status %d, %q, stdout %q", name, status, problem, out)
		}
	}
}
