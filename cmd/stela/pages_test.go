package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"net/http"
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
	"github.com/stela-db/stela/internal/testkit/docpage"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestPages checks that the reference tables in docs/ agree with the code.
func TestPages(t *testing.T) {
	node := startForPages(t)
	configuration := docpage.Open(t, "docs/reference/configuration.md")
	configuration.Part("flags", flagTable())
	series := allSeries(t)
	configuration.Part("metrics", seriesTable(series))
	configuration.Check()

	clients := docpage.Open(t, "docs/reference/kafka.md")
	clients.Part("api keys", apiTable(t, node.Kafka["PLAINTEXT"]))
	clients.Check()

	for _, name := range scrapedSeries(t, node.HTTP) {
		if _, listed := series[name]; !listed {
			t.Errorf("a node has the series %s, which allSeries does not find in the code", name)
		}
	}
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
	docpage.Head(b, "flag", "default", "meaning")
	serve.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
		if flag.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(flag)
		standard := docpage.Code(strings.Trim(flag.DefValue, "[]"))
		if said := defaultInUsage.FindStringSubmatch(usage); said != nil { // the real default of flags whose value 0 means it
			standard, usage = said[1], strings.TrimSuffix(usage, said[0])
		}
		name := "--" + flag.Name
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + ", " + name
		}
		docpage.Row(b, docpage.Code(strings.TrimSpace(name+" "+value)), standard, usage)
	})
	return b.String()
}

// A seriesDoc documents a series of /metrics.
type seriesDoc struct {
	kind, help string
	labels     []string
}

// allSeries finds the series in the source code that registers them, because a node omits some until they have a value.
func allSeries(t *testing.T) map[string]seriesDoc {
	all := map[string]seriesDoc{}
	for _, folder := range []string{"internal/metrics", "internal/schemas", "server", "server/internal/api/httpapi", "server/internal/api/collectors", "server/internal/api/kafka", "server/internal/partitions/broker", "server/internal/queues/queue", "server/internal/api/registry"} {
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
	docpage.Head(b, "series", "type", "labels", "meaning")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		labels := make([]string, len(all[name].labels))
		for i, label := range all[name].labels {
			labels[i] = docpage.Code(label)
		}
		docpage.Row(b, docpage.Code(name), all[name].kind, strings.Join(labels, ", "), all[name].help)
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
		if err == nil && cluster.FeatureLevel < server.FeatureLevel {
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
	docpage.Head(b, "key", "API", "versions")
	for _, api := range response.ApiKeys {
		docpage.Row(b, strconv.Itoa(int(api.ApiKey)), kmsg.NameForKey(api.ApiKey), fmt.Sprintf("%d–%d", api.MinVersion, api.MaxVersion))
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
