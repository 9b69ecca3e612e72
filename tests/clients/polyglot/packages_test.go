package polyglot

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

// install puts a client's package and its service for the shop into a directory outside the checkout.
func install(t *testing.T, language, dir string) (interpreter, extension string) {
	source := absolute(t, clients+language)
	if language == "typescript" {
		output(t, source, "npm", "pack", "--pack-destination", dir)
		output(t, dir, "sh", "-c", `npm install --prefix . --prefer-offline --no-audit --no-fund ./*.tgz && cp "$0/build/loyalty.js" loyalty.mjs`, source)
		return "node", ".mjs"
	}
	const script = `"$0" -m pip wheel --no-deps --no-build-isolation "$1" && "$0" -m venv --without-pip venv &&
		"$0" -m pip --python venv install --no-compile -c "$1/test/requirements.txt" ./*.whl && cp "$1/loyalty.py" .`
	output(t, dir, "sh", "-c", script, absolute(t, python), source)
	return filepath.Join(dir, "venv/bin/python"), ".py"
}

func TestPackages(t *testing.T) {
	for _, language := range []string{"typescript", "python"} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			dir, c := t.TempDir(), testcluster.New(t, 1)
			interpreter, extension := install(t, language, dir)
			admin := startCluster(t, c)
			readme, err := os.ReadFile(clients + language + "/README.md")
			succeed(t, err)
			example := regexp.MustCompile("(?s)```(?:js|python)\n(.*?)```").FindStringSubmatch(string(readme))[1]
			succeed(t, os.WriteFile(filepath.Join(dir, "first"+extension), []byte(strings.ReplaceAll(example, client.DefaultHTTP, c.HTTP(1))), 0o600))
			for range 2 {
				if got := output(t, dir, interpreter, "first"+extension); got != "0 100\n1 -30\n" {
					t.Errorf("the README's example has printed:\n%s", got)
				}
			}
			placeOrders(t, c, 3)
			runLoyalty(t, c, admin, process.Config{Path: interpreter, Args: []string{"loyalty" + extension}, Dir: dir})
			if language == "typescript" {
				checkReleasedTypeScript(t, c, admin, dir)
			}
		})
	}
}

// runLoyalty runs the example service until it has rewarded three orders.
func runLoyalty(t *testing.T, c *testcluster.Cluster, admin *client.Client, config process.Config) {
	config.Env = append(process.Environment(), "STELA_HTTP="+c.HTTP(1))
	service, _ := testcluster.Run(t, config)
	c.Eventually("the badge", func(ctx context.Context) error {
		succeed(t, testcluster.Exited(service))
		events, err := admin.Stream("loyalty", "ada").All(ctx)
		if err == nil && (len(events) != 4 || events[3].Type != "badge.awarded") {
			err = fmt.Errorf("got %d events", len(events))
		}
		return err
	})
	testcluster.Stop(t, service)
}

func placeOrders(t *testing.T, c *testcluster.Cluster, count int) {
	shop, gateway := testprogram.Path("shop"), testport.Loopback(testport.Reserve(t, 9))
	testcluster.Run(t, process.Config{Path: shop, Args: []string{"up", "--data", t.TempDir(), "--gateway", gateway, "-b", c.Kafka(1), "--http", c.HTTP(1)}})
	c.Eventually("the shop", func(ctx context.Context) error {
		_, err := testcluster.Get(ctx, client.Security{}, gateway+"/readyz")
		return err
	})
	for range count {
		output(t, "", shop, "submit", "--gateway", gateway, "--sku", "BOOK", "--customer", "ada")
	}
}
