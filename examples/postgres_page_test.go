package examples_test

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestPostgresPage runs the first commands of docs/postgres.md, with the addresses of its own servers
// and with only the privilege that the page asks for.
func TestPostgresPage(t *testing.T) {
	testprogram.Require(t, "curl")
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)^```").FindAllStringSubmatch(read(t, "../docs/postgres.md"), 2)
	if len(blocks) != 2 || blocks[0][1] != "export DATABASE_URL=postgres://app@127.0.0.1/bank\ngo -C examples run ./bank &\n" {
		t.Fatalf("the page starts the bank differently from this test: %q", blocks)
	}
	server, cluster, address := testpostgres.Start(t), testcluster.Embedded(t, 1), testport.Address(t)
	environment := append(process.Environment(), "DATABASE_URL="+server.URL+"&user=app&dbname=bank")
	shell := func(ctx context.Context, script string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, "bash", "-euc", `PATH="$0:$PATH"; `+strings.ReplaceAll(script, "127.0.0.1:8080", address), server.Programs, server.URL)
		cmd.Env = environment
		return cmd.CombinedOutput()
	}
	if out, err := shell(t.Context(), `psql "$1" -c 'create role app login' -c 'create database bank' -c 'grant create on database bank to app'`); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	testcluster.Run(t, process.Config{
		Path: build(t, "bank"), Dir: t.TempDir(), Env: environment,
		Args: []string{"--listen", address, "--brokers", cluster.Kafka(1), "--http", cluster.HTTP(1)},
	})
	prints := func(script, pattern string) {
		testcluster.Eventually(t, "the commands print "+pattern, func(ctx context.Context) error {
			if out, _ := shell(ctx, script); !regexp.MustCompile(pattern).Match(out) {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
	prints(blocks[1][1], `(?s)"balance":5000.* a1 .* opened .* 5000`)
	// The bank's own route and middleware are those of docs/services.md.
	prints(`curl 127.0.0.1:8080/accounts/a2/open -H 'Idempotency-Key: 1' -d '{"owner":"bob"}'
		curl 127.0.0.1:8080/transfers/t1/request -H 'Idempotency-Key: 1' -d '{"from":"a1","to":"a2","amount":300}'
		curl -i 127.0.0.1:8080/receipts/t1`, `(?s)no-store.*"payee":"bob"`)
}
