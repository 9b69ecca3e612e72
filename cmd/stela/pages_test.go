package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/tests/testcluster"
)

var updatePages = flag.Bool("update", false, "write the generated parts of the pages in docs/ instead of comparing them")

// TestPages checks that the reference tables in docs/ agree with the code.
func TestPages(t *testing.T) {
	node := startForPages(t)
	configuration := newPage(t, "reference/configuration.md")
	configuration.part("flags", flagTable())
	effective, ignored := configTables(meta.TopicKeys(), false)
	configuration.part("topic configs", effective)
	configuration.part("topic configs without effect", ignored)
	effective, ignored = configTables(meta.BrokerKeys(), true)
	configuration.part("broker configs", effective)
	configuration.part("broker configs without effect", ignored)
	series := allSeries(t)
	configuration.part("metrics", seriesTable(series))
	configuration.check()

	queues := newPage(t, "reference/queues.md")
	effective, ignored = configTables(meta.GroupKeys(), false)
	queues.part("group configs", effective)
	queues.part("group configs without effect", ignored)
	queues.check()

	clients := newPage(t, "reference/kafka.md")
	clients.part("api keys", apiTable(t, node.Kafka["PLAINTEXT"]))
	clients.check()

	for _, name := range scrapedSeries(t, node.HTTP) {
		if _, listed := series[name]; !listed {
			t.Errorf("a node has the series %s, which allSeries does not find in the code", name)
		}
	}
}

// A page is a Markdown file with generated parts, each between <!-- generated: NAME --> and <!-- end -->.
type page struct {
	t    *testing.T
	path string
	old  string
	text string
}

func newPage(t *testing.T, name string) *page {
	path := filepath.Join("..", "..", "docs", name)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return &page{t: t, path: path, old: string(text), text: string(text)}
}

func (p *page) part(name, content string) {
	p.t.Helper()
	begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->"
	before, rest, found := strings.Cut(p.text, begin)
	_, after, closed := strings.Cut(rest, end)
	if !found || !closed {
		p.t.Fatalf("%s has no part %q", p.path, name)
	}
	p.text = before + begin + "\n" + content + "\n" + end + after
}

func (p *page) check() {
	p.t.Helper()
	switch {
	case p.text == p.old:
	case *updatePages:
		if err := os.WriteFile(p.path, []byte(p.text), 0o644); err != nil {
			p.t.Fatal(err)
		}
	default:
		p.t.Errorf("%s is outdated: run 'make docs'", p.path)
	}
}

// row writes one row of a Markdown table.
func row(b *strings.Builder, cells ...string) {
	for _, cell := range cells {
		b.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
	}
	b.WriteString("|\n")
}

func head(b *strings.Builder, cells ...string) {
	row(b, cells...)
	b.WriteString(strings.Repeat("|---", len(cells)) + "|\n")
}

func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

var defaultInUsage = regexp.MustCompile(` \(default (.*)\)$`)

func flagTable() string {
	var serve *cobra.Command
	for _, cmd := range newRoot(&cli.Terminal{Out: io.Discard, Err: io.Discard}).Commands() {
		if cmd.Name() == "serve" {
			serve = cmd
		}
	}
	b := &strings.Builder{}
	head(b, "flag", "default", "meaning")
	serve.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
		if flag.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(flag)
		standard := code(strings.Trim(flag.DefValue, "[]"))
		if said := defaultInUsage.FindStringSubmatch(usage); said != nil { // the real default of flags whose value 0 means it
			standard, usage = said[1], strings.TrimSuffix(usage, said[0])
		}
		name := "--" + flag.Name
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + ", " + name
		}
		row(b, code(strings.TrimSpace(name+" "+value)), standard, usage)
	})
	return b.String()
}

// configTables returns a table of the configs with an effect and one of the configs that are only accepted.
func configTables(keys []meta.ConfigKey, broker bool) (effective, ignored string) {
	works, accepted := &strings.Builder{}, &strings.Builder{}
	columns := []string{"config", "values", "default", "meaning"}
	if broker {
		columns = slices.Insert(columns, 3, "at run time")
	}
	head(works, columns...)
	reasons := map[string][]string{}
	for i := range keys {
		key := &keys[i]
		if key.NoEffect != "" {
			reasons[key.NoEffect] = append(reasons[key.NoEffect], code(key.Name))
			continue
		}
		cells := []string{code(key.Name), allowed(key), standardValue(key), key.Documentation}
		if broker {
			changes := ""
			if key.Dynamic {
				changes = "yes"
			}
			cells = slices.Insert(cells, 3, changes)
		}
		row(works, cells...)
	}
	head(accepted, "configs", "why they mean nothing")
	for _, reason := range slices.SortedFunc(maps.Keys(reasons), func(a, b string) int { return strings.Compare(reasons[a][0], reasons[b][0]) }) {
		row(accepted, strings.Join(reasons[reason], ", "), reason)
	}
	return works.String(), accepted.String()
}

// standardValue returns a config's default, and long times also in hours or days.
func standardValue(key *meta.ConfigKey) string {
	if key.Default == "" {
		return ""
	}
	n, err := strconv.ParseInt(key.Default, 10, 64)
	if n == math.MaxInt64 || n == math.MaxInt32 {
		return "no limit"
	}
	if err != nil || !strings.HasSuffix(key.Name, ".ms") || n < 60_000 {
		return code(key.Default)
	}
	readable := strconv.FormatInt(n/60_000, 10) + " min"
	if n%86_400_000 == 0 {
		readable = strconv.FormatInt(n/86_400_000, 10) + " d"
	} else if n%3_600_000 == 0 {
		readable = strconv.FormatInt(n/3_600_000, 10) + " h"
	}
	return code(key.Default) + " (" + readable + ")"
}

// allowed returns the values that a config accepts, taken from the error of its check.
func allowed(key *meta.ConfigKey) string {
	kind := map[meta.ConfigType]string{
		meta.TypeBoolean: "true, false", meta.TypeInt: "number", meta.TypeLong: "number", meta.TypeDouble: "number", meta.TypeList: "list",
	}[key.Type]
	probes := []string{"?", "[", "true", "-9223372036854775808", "9223372036854775807", "-2147483648", "2147483647", "-1"}
	var limits []string
	for _, probe := range probes {
		err := key.Check(probe)
		if err == nil {
			continue
		}
		var reasons interface{ Unwrap() []error }
		if !errors.As(err, &reasons) {
			continue
		}
		reason := reasons.Unwrap()[0].Error()
		if strings.Contains(reason, "whole number") || strings.Contains(reason, "a number") || strings.Contains(reason, "true or false") || strings.Contains(reason, "pattern") {
			continue
		}
		for _, prefix := range []string{"must be ", "each item ", "must be "} {
			reason = strings.TrimPrefix(reason, prefix)
		}
		if !slices.Contains(limits, reason) {
			limits = append(limits, reason)
		}
	}
	if len(limits) == 0 {
		return kind
	}
	return strings.TrimPrefix(strings.Join(limits, ", "), "one of ")
}

// A seriesDoc documents a series of /metrics.
type seriesDoc struct {
	kind, help string
	labels     []string
}

// allSeries finds the series in the source code that registers them, because a node omits some until they have a value.
func allSeries(t *testing.T) map[string]seriesDoc {
	all := map[string]seriesDoc{}
	for _, folder := range []string{"internal/metrics", "internal/schemas", "server", "server/gateway", "server/kafka", "server/broker", "server/queue", "server/registry"} {
		files, err := filepath.Glob(filepath.Join("..", "..", filepath.FromSlash(folder), "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok {
					addSeries(all, call)
				}
				return true
			})
		}
	}
	return all
}

func addSeries(all map[string]seriesDoc, call *ast.CallExpr) {
	var function string
	switch f := call.Fun.(type) {
	case *ast.Ident:
		function = f.Name
	case *ast.SelectorExpr:
		function = f.Sel.Name
	}
	kind := strings.ToLower(function)
	args := call.Args
	if function == "NewDesc" && len(args) > 0 {
		kind = "gauge"
		if selector, ok := args[0].(*ast.SelectorExpr); ok && selector.Sel.Name == "KindCounter" {
			kind = "counter"
		} else if id, ok := args[0].(*ast.Ident); ok && id.Name == "KindCounter" {
			kind = "counter"
		}
		args = args[1:]
	}
	texts := make([]string, len(args)) // "" if not a literal
	for i, arg := range args {
		if literal, ok := arg.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			texts[i], _ = strconv.Unquote(literal.Value)
		}
	}
	if len(texts) < 2 || !strings.HasPrefix(texts[0], "stela_") && !strings.HasPrefix(texts[0], "kafka_") {
		return
	}
	labels := texts[2:]
	if function != "NewDesc" && function != "gauge" { // alternating names and values
		labels = nil
		for i := 2; i < len(texts); i += 2 {
			labels = append(labels, texts[i])
		}
	}
	all[texts[0]] = seriesDoc{kind: kind, help: texts[1], labels: labels}
}

func seriesTable(all map[string]seriesDoc) string {
	b := &strings.Builder{}
	head(b, "series", "type", "labels", "meaning")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		labels := make([]string, len(all[name].labels))
		for i, label := range all[name].labels {
			labels[i] = code(label)
		}
		row(b, code(name), all[name].kind, strings.Join(labels, ", "), all[name].help)
	}
	return b.String()
}

// startForPages starts a node in this process, to read its API versions and metrics.
func startForPages(t *testing.T) server.Addresses {
	node, err := server.New(server.Config{Data: t.TempDir(), Kafka: []server.Listener{{Bind: "127.0.0.1:0"}}, HTTP: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	awaitNewestLevel(t, node.Addresses().HTTP)
	return node.Addresses()
}

// awaitNewestLevel waits until a node serves all that it can, since some APIs depend on the feature level.
func awaitNewestLevel(t *testing.T, address string) {
	t.Helper()
	testcluster.Eventually(t, "the newest feature level", func(ctx context.Context) error {
		var cluster struct{ FeatureLevel uint32 }
		body, err := testcluster.Get(ctx, client.Security{}, address+"/v1/cluster")
		if err == nil {
			err = json.Unmarshal(body, &cluster)
		}
		if err == nil && cluster.FeatureLevel < meta.NewestLevel {
			err = fmt.Errorf("the level is %d", cluster.FeatureLevel)
		}
		return err
	})
}

func apiTable(t *testing.T, address string) string {
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	response, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, client)
	if err != nil {
		t.Fatal(err)
	}
	b := &strings.Builder{}
	head(b, "key", "API", "versions")
	for _, api := range response.ApiKeys {
		row(b, strconv.Itoa(int(api.ApiKey)), kmsg.NameForKey(api.ApiKey), fmt.Sprintf("%d–%d", api.MinVersion, api.MaxVersion))
	}
	return b.String()
}

// scrapedSeries returns the names of a node's current series, without those of Go and the process.
func scrapedSeries(t *testing.T, address string) []string {
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for line := range bytes.Lines(text) {
		if fields := strings.Fields(string(line)); len(fields) > 2 && fields[1] == "HELP" && !strings.HasPrefix(fields[2], "go_") && !strings.HasPrefix(fields[2], "process_") {
			names = append(names, fields[2])
		}
	}
	if len(names) == 0 {
		t.Error("the node has no series")
	}
	return names
}
