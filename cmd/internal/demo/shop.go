package demo

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/shop"
)

const (
	// More of this article is ordered than is in stock.
	scarceArticle = "CHAIR"
	scarceStock   = 10

	goodMethod = "card"
	badMethod  = "declined:card_declined" // the payment provider knows it

	roleGateway = "gateway"
	rolePayment = "payment"
	rolePSP     = "psp"
)

// A shop has the demo's order services, one process each.
type demoShop struct {
	gateway string // address
	data    string
	roles   map[string]*process.Process
	orders  []string // accepted by the gateway
}

// Opening returns the stock with which the demo's shop opens.
func Opening() map[string]int64 {
	opening := shop.DefaultOpening()
	opening[scarceArticle] = scarceStock
	return opening
}

// articles returns the articles of which there is enough stock for all orders.
func articles() []string { return []string{"A", "B", "C", "BOOK", "LAMP"} }

// stop ends all services and waits for them.
func (s *demoShop) stop() {
	localcluster.StopAll(slices.Collect(maps.Values(s.roles)))
}

// address returns where a role's HTTP listens.
func (s *demoShop) address(role string) string {
	address, err := shop.AddressOf(s.gateway, role)
	if err != nil {
		panic("BUG: " + err.Error()) // both are constants or chosen by the demo
	}
	return address
}

// startRole starts or restarts a service.
func (d *demo) startRole(role string) error {
	log, err := d.cluster.logFile("shop-" + role)
	if err != nil {
		return err
	}
	var web []string
	for node := 1; node <= d.cluster.Nodes; node++ {
		web = append(web, d.cluster.HTTP(node))
	}
	p, err := process.Start(process.Config{Output: log, Args: []string{
		"demo-role", role, "--brokers", strings.Join(d.cluster.Brokers(), ","), "--http", strings.Join(web, ","),
		"--data", d.shop.data, "--address", d.shop.gateway,
	}})
	if err != nil {
		return err
	}
	d.shop.roles[role] = p
	return nil
}

// roleReady waits until a service is ready. It fails if the service ends.
func (d *demo) roleReady(ctx context.Context, role string) error {
	p := d.shop.roles[role]
	ticker := time.NewTicker(localcluster.ReadyEvery)
	defer ticker.Stop()
	path := "/readyz"
	if role == rolePSP {
		path = "/healthz"
	}
	for {
		err := getJSON(ctx, "http://"+d.shop.address(role)+path, nil)
		if err == nil {
			return nil
		}
		select {
		case <-p.Done():
			return fmt.Errorf("service %s ended: %s", role, localcluster.DescribeExit(p.Err()))
		case <-ctx.Done():
			return fmt.Errorf("service %s is not ready: %w", role, errors.Join(ctx.Err(), err))
		case <-ticker.C:
		}
	}
}

func (d *demo) showShop(ctx context.Context) error {
	roles := shop.Roles()
	d.shop.gateway = net.JoinHostPort(d.cluster.Host, strconv.Itoa(d.GatewayPort))
	d.shop.data = filepath.Join(d.cluster.Data, "shop")
	d.shop.roles = map[string]*process.Process{}
	for _, role := range roles {
		if err := d.startRole(role); err != nil {
			return err
		}
	}
	var waiting sync.WaitGroup
	failures := make([]error, len(roles))
	for i, role := range roles {
		waiting.Go(func() { failures[i] = d.roleReady(ctx, role) })
	}
	waiting.Wait()
	if err := errors.Join(failures...); err != nil {
		return err
	}
	d.stage.printLine("%s: ready; the gateway is http://%s", strings.Join(roles, ", "), d.shop.gateway)
	return nil
}

// getJSON gets a URL and decodes the response. A status of 400 or more is an error.
func getJSON(ctx context.Context, url string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return fmt.Errorf("ask %s: %w", url, err)
	}
	return doJSON(request, into)
}

// An orderEvent has the fields of the gateway's history that the demo needs.
type orderEvent struct {
	Type string    `json:"type"`
	Time time.Time `json:"time"`
}

// history waits for the last event of an order and prints all of them, one per line.
func (d *demo) history(ctx context.Context, order string) error {
	url := "http://" + d.shop.gateway + "/v1/orders/" + order + "/events"
	for {
		var events []orderEvent
		err := getJSON(ctx, url, &events)
		if err == nil && slices.ContainsFunc(events, func(e orderEvent) bool { return e.Type == "order.shipped" }) {
			d.stage.printLine("the order's events, read from the log by key:")
			for _, event := range events {
				d.stage.printCode(event.Time.UTC().Format("15:04:05.000") + "  " + event.Type)
			}
			return nil
		}
		if sleep.For(ctx, orderRetry) != nil {
			return fmt.Errorf("read the history of order %s: %w", order, errors.Join(ctx.Err(), err))
		}
	}
}

// A stateDigest is a service's digest of its state.
type stateDigest struct {
	Digest string `json:"digest"`
	Keys   int64  `json:"keys"`
	Cut    string `json:"cut"`
}

// awaitStableDigest waits until a service has processed all events in the log.
func (s *demoShop) awaitStableDigest(ctx context.Context, role string) error {
	for {
		var status struct {
			State     string `json:"state"`
			LagEvents int64  `json:"lagEvents"`
		}
		err := getJSON(ctx, "http://"+s.address(role)+"/ops/status", &status)
		if err == nil && status.State == "ready" && status.LagEvents == 0 {
			return nil
		}
		if sleep.For(ctx, orderRetry) != nil {
			return fmt.Errorf("service %s is %q and %d events behind the log: %w", role, status.State, status.LagEvents, errors.Join(ctx.Err(), err))
		}
	}
}

// showRebuild deletes payment's database and restarts payment, which rebuilds it from the log.
func (d *demo) showRebuild(ctx context.Context) error {
	if err := d.shop.awaitStableDigest(ctx, rolePayment); err != nil {
		return err
	}
	url := "http://" + d.shop.address(rolePayment) + "/ops/state/digest"
	var live, rebuilt stateDigest
	if err := getJSON(ctx, url, &live); err != nil {
		return fmt.Errorf("ask payment for its digest: %w", err)
	}
	stopping, cancel := context.WithTimeout(ctx, localcluster.StopTimeout)
	defer cancel()
	if err := d.shop.roles[rolePayment].Stop(stopping); err != nil {
		return fmt.Errorf("stop payment: %w", err)
	}
	folder := filepath.Join(d.shop.data, rolePayment)
	files, err := countFiles(folder)
	if err != nil {
		return fmt.Errorf("read payment's database directory: %w", err)
	}
	if err := os.RemoveAll(folder); err != nil {
		return fmt.Errorf("delete payment's database: %w", err)
	}
	d.stage.printLine("payment is stopped, the %d files of its database are deleted, payment is restarted", files)
	start := time.Now()
	if err := d.startRole(rolePayment); err != nil {
		return err
	}
	if err := d.roleReady(ctx, rolePayment); err != nil {
		return err
	}
	if err := getJSON(ctx, url, &rebuilt); err != nil {
		return fmt.Errorf("ask payment for its digest: %w", err)
	}
	d.stage.printLine("rebuilt from offset 0 of payment-events in %.2f s; SHA-256 over all %d keys:", time.Since(start).Seconds(), rebuilt.Keys)
	half := len(live.Digest) / 2
	d.stage.printCode("before   " + live.Digest[:half])
	d.stage.printCode("         " + live.Digest[half:])
	d.stage.printCode("rebuilt  " + rebuilt.Digest[:min(half, len(rebuilt.Digest))])
	d.stage.printCode("         " + rebuilt.Digest[min(half, len(rebuilt.Digest)):])
	if live != rebuilt {
		return fmt.Errorf("the digests differ: %d keys at %s before, %d keys at %s now", live.Keys, live.Cut, rebuilt.Keys, rebuilt.Cut)
	}
	d.stage.printLine("equal.")
	return nil
}

// countFiles counts the files in a directory and its subdirectories. It is an error if there are none.
func countFiles(folder string) (int, error) {
	count := 0
	err := filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			count++
		}
		return err
	})
	if err == nil && count == 0 {
		err = fmt.Errorf("%s is empty", folder)
	}
	return count, err
}

// printNextSteps prints commands to try while everything is running.
func (d *demo) printNextSteps() {
	s, c := d.stage, &d.cluster
	fmt.Fprintln(s.out)
	s.printLine("Everything worked. The cluster and the services run until Ctrl-C. Try:")
	for _, try := range []struct{ what, command string }{
		{"open the console", fmt.Sprintf("http://%s/console", c.HTTP(1))},
		{"place an order in the shop, and watch it", fmt.Sprintf("http://%s/", d.shop.gateway)},
		{"read the orders with a Kafka client", fmt.Sprintf("kcat -b %s -t %s -C -e -q", c.Kafka(1), articleTopic)},
		{"read the events of an order", fmt.Sprintf("curl http://%s/v1/orders/%s/events", d.shop.gateway, articleOrder)},
		{"place an order", fmt.Sprintf(`curl http://%s/v1/orders -H 'Idempotency-Key: 1' \`, d.shop.gateway)},
		{"", `  -d '{"customerId":"me","lines":[{"sku":"BOOK","quantity":1}]}'`},
		{"read the metrics", fmt.Sprintf("curl http://%s/metrics", c.HTTP(1))},
		{"show the cluster", fmt.Sprintf("%s cluster status -b %s", os.Args[0], c.Kafka(1))},
		{"kill another node", fmt.Sprintf("kill -9 %d", c.nodes[0].ID())},
	} {
		if try.what != "" {
			fmt.Fprintln(s.out)
			s.printLine("%s:", try.what)
		}
		s.printCode(try.command)
	}
}
