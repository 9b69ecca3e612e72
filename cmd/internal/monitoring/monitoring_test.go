package monitoring_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/monitoring"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestMain(m *testing.M) { os.Exit(testprogram.With(m.Run)) }

type dashboard struct {
	Panels []struct {
		Title       string
		GridPos     struct{ X, Y, W, H int }
		Targets     []struct{ Expr string }
		FieldConfig *struct{ Overrides []any }
	}
}

func generate(t *testing.T, what string) []byte {
	t.Helper()
	text, err := exec.CommandContext(t.Context(), testprogram.Path("stela"), "generate", what).Output()
	must(t, err)
	return text
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPanelsDoNotOverlap(t *testing.T) {
	var d dashboard
	must(t, json.Unmarshal(generate(t, "grafana-dashboard"), &d))
	for i, a := range d.Panels {
		for _, b := range d.Panels[:i] {
			if p, q := a.GridPos, b.GridPos; p.X < q.X+q.W && q.X < p.X+p.W && p.Y < q.Y+q.H && q.Y < p.Y+p.H {
				t.Errorf("%q overlaps %q", a.Title, b.Title)
			}
		}
	}
}

// Grafana's schema requires the list, even if it is empty.
func TestPanelsHaveOverrides(t *testing.T) {
	var d dashboard
	must(t, json.Unmarshal(generate(t, "grafana-dashboard"), &d))
	for _, p := range d.Panels {
		if len(p.Targets) > 0 && (p.FieldConfig == nil || p.FieldConfig.Overrides == nil) {
			t.Errorf("%q has no fieldConfig.overrides", p.Title)
		}
	}
}

func TestDocsHaveEveryAlert(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/cli.md")
	must(t, err)
	for _, a := range monitoring.Alerts() {
		if !bytes.Contains(page, []byte("`"+a.Name+"`")) {
			t.Errorf("docs/reference/cli.md does not explain %s", a.Name)
		}
	}
}

// prometheus is the address of a server.
type prometheus string

// hasData returns an error unless a query has a result that is a number.
func (p prometheus) hasData(ctx context.Context, query string) error {
	body, err := testcluster.Get(ctx, client.Security{}, string(p)+"/api/v1/query?query="+url.QueryEscape(query))
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	type series struct{ Value [2]any }
	var response struct{ Data struct{ Result []series } }
	if err := json.Unmarshal(body, &response); err != nil {
		return err
	}
	if !slices.ContainsFunc(response.Data.Result, func(s series) bool { return s.Value[1] != "NaN" }) {
		return fmt.Errorf("%s returns no data: %s", query, body)
	}
	return nil
}

func startPrometheus(t *testing.T, c, other *testcluster.Cluster) prometheus {
	t.Helper()
	dir, address := t.TempDir(), testport.Address(t)
	rules, config := filepath.Join(dir, "rules.yml"), filepath.Join(dir, "prometheus.yml")
	must(t, os.WriteFile(rules, generate(t, "prometheus-rules"), 0o600))
	must(t, os.WriteFile(config, fmt.Appendf(nil, `
global: {scrape_interval: 1s, evaluation_interval: 500ms}
rule_files: [rules.yml]
scrape_configs:
  - {job_name: orders, static_configs: [{targets: ['%s']}]}
  - {job_name: other, static_configs: [{targets: ['%s']}]}
`, strings.Join(c.HTTPAddresses(), "', '"), other.HTTP(1)), 0o600))
	if text, err := exec.CommandContext(t.Context(), "promtool", "check", "rules", "--lint-fatal", rules).CombinedOutput(); err != nil {
		t.Fatalf("promtool (Debian's package prometheus has it): %v\n%s", err, text)
	}
	program, err := exec.LookPath("prometheus")
	must(t, err)
	testcluster.Run(t, process.Config{Path: program, Args: []string{
		"--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address,
	}})
	return prometheus(address)
}

// startTraffic returns a function that appends an event over HTTP, and produces, consumes and commits a record.
func startTraffic(t *testing.T, c *testcluster.Cluster) func(context.Context) error {
	t.Helper()
	log, err := client.New(c.ClientConfig())
	must(t, err)
	t.Cleanup(log.Close)
	must(t, log.CreateTopics(t.Context(), client.Topic{Name: "orders", Partitions: 3}, client.EventStoreTopic("ledger", 1)))
	must(t, log.CreateTopics(t.Context(), client.Topic{Name: "history", Partitions: 1, Configs: map[string]string{"remote.storage.enable": "true"}}))
	_, err = log.Queue("shipping").Declare(t.Context(), client.QueueConfig{Topics: []string{"orders"}})
	must(t, err)
	producer, err := log.Producer(client.ProducerConfig{})
	must(t, err)
	t.Cleanup(producer.Close)
	consumer, err := log.Consumer(client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}})
	must(t, err)
	t.Cleanup(consumer.Close)
	var service sync.WaitGroup
	t.Cleanup(service.Wait)
	service.Go(func() {
		_ = log.Share(t.Context(), client.Membership{ // Without its group, a query has no data.
			Group: "ledger.ledger", Topic: "ledger", Partitions: 1, Assign: func([]int32) {},
			Progress: func() client.Offsets { return client.Offsets{"ledger": {0}} },
		})
	})
	return func(ctx context.Context) error {
		if err := producer.Produce(ctx, &client.Record{Topic: "orders", Value: []byte("x")}); err != nil {
			return err
		}
		event := client.TopicEvent{Key: "a", ID: "1", Type: "t", Source: "/test"}
		if _, err := log.Append(ctx, "ledger", client.TopicAppend{Events: []client.TopicEvent{event}}); err != nil {
			return err
		}
		records, err := consumer.Poll(ctx, 0)
		if err != nil {
			return err
		}
		return consumer.Commit(ctx, records...)
	}
}

// TestPrometheus scrapes three nodes with a real Prometheus. Every query of the dashboard must return
// data, every metric of an alert must exist, and lost nodes must raise their alerts.
func TestPrometheus(t *testing.T) {
	if testing.Short() {
		t.Skip("needs Prometheus; runs in `make ci`, and fails there without it")
	}
	t.Run("slow alerts", testSlowAlerts)
	c, other := testcluster.New(t, 3, "--tier", t.TempDir()), testcluster.New(t, 1) // A healthy cluster must not hide one that is down.
	c.StartAll()
	other.StartAll()
	p, work := startPrometheus(t, c, other), startTraffic(t, c)

	var d dashboard
	must(t, json.Unmarshal(generate(t, "grafana-dashboard"), &d))
	var queries []string
	for _, panel := range d.Panels {
		for _, target := range panel.Targets {
			if strings.Contains(target.Expr, "$services") {
				queries = append(queries, regexp.MustCompile(`stela_\w+`).FindString(target.Expr))
				continue
			}
			queries = append(queries, strings.NewReplacer("$job", "orders", "$__rate_interval", "1m").Replace(target.Expr))
		}
	}
	if len(queries) < 30 {
		t.Fatalf("only %d queries", len(queries))
	}
	for _, a := range monitoring.Alerts() {
		queries = append(queries, regexp.MustCompile(`(stela|kafka)_\w+`).FindAllString(a.Expression, -1)...)
	}
	for _, query := range queries {
		// These nodes have no certificates, link or services, so only the docs can vouch for such names.
		if name := map[string]string{"stela_tls": "configuration", "stela_link": "link", "stela_service": "services"}[regexp.MustCompile(`^stela_[a-z]+`).FindString(query)]; name != "" {
			page, err := os.ReadFile("../../../docs/reference/" + name + ".md")
			if must(t, err); !bytes.Contains(page, []byte("`"+query+"`")) {
				t.Errorf("there is no metric %s", query)
			}
			continue
		}
		c.Eventually("the query has data", func(ctx context.Context) error {
			if err := work(ctx); err != nil {
				return err
			}
			return p.hasData(ctx, query)
		})
	}

	expect := func(what, query string) {
		t.Helper()
		c.Eventually(what, func(ctx context.Context) error { return p.hasData(ctx, query) })
	}
	expect("a healthy cluster has no alert about its nodes", `absent(ALERTS{alertname=~"Stela(No|Partitions|Under).*"})`)
	c.Kill(3)
	expect("a lost node raises an alert", `ALERTS{alertname="StelaNodeUnreachable", node="3"} and on() ALERTS{alertname="StelaUnderReplicated"}`)
	expect("the health and kafka_exporter's usual rule show it", `ALERTS{alertname="StelaHealthProblem", problem="unreachable"} and on(job) kafka_brokers < 3`)
	c.Kill(2)
	expect("a lost majority raises an alert", `ALERTS{alertname="StelaNodeNotReady"}`)
	c.Kill(1)
	expect("a lost cluster raises an alert", `ALERTS{alertname="StelaNoController", job="orders"} and on() count(ALERTS{alertname="StelaNodeDown"}) == 3`)
}
