package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/cmd/internal/queuecmd"
	"github.com/stela-db/stela/cmd/internal/streamcmd"
	"github.com/stela-db/stela/internal/testkit/testport"
)

func TestAddressesOfTwoClusters(t *testing.T) {
	t.Parallel()
	a := newTestCluster(t, 1)
	a.StartAll()
	b := newTestCluster(t, 1)
	b.StartAll()
	runSteps(t, a, []commandStep{{line: "topic create ledger -c eventstore.enable=true"}, {line: "stream append ledger k -d 1"}})
	for _, line := range []string{"stream append ledger k -d 2", "stream read ledger k"} {
		checkCommandFails(t, append(strings.Fields(line), "-b", b.Kafka(1), "--http", a.HTTP(1)), "different clusters", a.HTTP(1), b.Kafka(1))
	}
	// Here the broker stands for the default one.
	g := &cli.Globals{Terminal: &cli.Terminal{Getenv: func(string) (string, bool) { return "", false }}, Brokers: b.Brokers(), HTTP: a.HTTP(1), HTTPNamed: true}
	if err := g.CheckDefaultBroker(t.Context()); !errors.Is(err, client.ErrOtherCluster) {
		t.Errorf("with only --http: got %v, want %v", err, client.ErrOtherCluster)
	}
	b.Kill(1)
	checkCommandFails(t, []string{"stream", "append", "ledger", "k", "-d", "3", "--timeout", "300ms", "-b", b.Kafka(1), "--http", a.HTTP(1)}, b.Kafka(1))
	runSteps(t, a, []commandStep{{line: "replay ledger -q --count", out: []string{"1\n"}}})
}

func TestAddressSpellings(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	mustStela(t, "", "kafka-topics.sh", "--bootstrap-server", "PLAINTEXT://"+c.Kafka(1)+", inside://"+c.Kafka(1), "--create", "--topic", "t", "--config", "eventstore.enable=true")
	for _, line := range []string{"topic list -b SSL://", "stream read t k -b sasl_ssl://", "kafka-topics.sh --list --bootstrap-server SSL://"} {
		if _, problems, status := stela(t, "", strings.Fields(line+c.Kafka(1))...); status == 0 || !strings.Contains(problems, "needs TLS") {
			t.Errorf("%s without certificates: status %d, %q", line, status, problems)
		}
	}
	at := []string{"-b", "PLAINTEXT://" + c.Kafka(1), "--http", "http://" + c.HTTP(1) + "/"}
	mustStela(t, "7\n", append([]string{"stream", "append", "t", "k"}, at...)...)
	if out := mustStela(t, "", append([]string{"stream", "read", "t", "k", "-o", "yaml"}, at...)...); !strings.Contains(out, "data: 7") {
		t.Errorf("read %q", out)
	}
}

func TestWrongAdvertisedAddress(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	bootstrap, advertised := testport.Address(t), testport.Address(t)
	c.Flags = append(c.Flags, "--kafka", "wrong://"+bootstrap+","+advertised)
	c.StartAll()
	for _, name := range []string{"produce", "consume", "replay"} {
		checkCommandFails(t, []string{name, "t", "-b", bootstrap}, "advertised", advertised)
	}
}

func TestVersionFlag(t *testing.T) {
	if out := mustStela(t, "", "--version"); !strings.HasPrefix(out, "stela version ") {
		t.Errorf("printed %q", out)
	}
}

func TestLocalClusterThatCannotStart(t *testing.T) {
	first := testport.Reserve(t, 6)
	taken, err := net.Listen("tcp", testport.Loopback(first+1))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	ports := []string{"--kafka-port", strconv.Itoa(first), "--http-port", strconv.Itoa(first + 2), "--raft-port", strconv.Itoa(first + 4)}
	up := append([]string{"cluster", "up", "--nodes", "2"}, ports...)
	checkCommandFails(t, append([]string{"demo", "--exit"}, ports...), "is in use", "--kafka-port")
	checkCommandFails(t, append(up, "--data", t.TempDir()), "node 2 exited before the cluster was ready")
	checkCommandFails(t, append(up, "--data", t.TempDir(), "--http-port", strconv.Itoa(first)), "stop the other cluster")

	data := t.TempDir()
	node := localcluster.Cluster{Data: data}.Directory(1)
	if err := errors.Join(os.Mkdir(node, 0o700), os.WriteFile(filepath.Join(node, "identity"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	checkCommandFails(t, append(up, "--data", node), "holds the data of a single node")
	checkCommandFails(t, []string{"serve", "--data", data, "--kafka", taken.Addr().String(), "--http", testport.Loopback(first + 2)}, "holds the nodes of a local cluster")
}

// The kernel still accepts connections for a node that is frozen.
func TestFirstBrokerIsFrozen(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	runSteps(t, c, []commandStep{{line: "topic create t -c eventstore.enable=true"}, {line: "stream append t k -d 12345"}})
	for line, want := range map[string]string{"stream read t k": "12345", "topic list": "PARTITIONS"} {
		out, problems, status := stela(t, "", append(strings.Fields(line), "-b", frozen.Addr().String()+","+c.Kafka(1), "--http", c.HTTP(1))...)
		if status != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: status %d\n%s%s", line, status, out, problems)
		}
	}
}

// After retries, the error would name the deadline in parentheses.
func TestBrokersWithoutTheirHTTPAddress(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runSteps(t, c, []commandStep{{line: "topic create ledger -c eventstore.enable=true"}})
	for line, group := range map[string]func(*cli.Globals) *cobra.Command{
		"list": queuecmd.New, "receive q": queuecmd.New, "read ledger k": streamcmd.New, "list ledger": streamcmd.New, "follow ledger": streamcmd.New,
	} {
		// An unused port stands for the default address.
		quiet := &cli.Terminal{Out: io.Discard, Err: io.Discard, Getenv: newShell(t).getenv}
		cmd := group(&cli.Globals{Terminal: quiet, Brokers: c.Brokers(), HTTP: testport.Address(t), Output: "table", BrokersNamed: true})
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(strings.Fields(line))
		if err := cmd.ExecuteContext(t.Context()); !regexp.MustCompile(`^[^(]*add --http[^;(]*$`).MatchString(fmt.Sprint(err)) {
			t.Errorf("%s %s: got %v", cmd.Name(), line, err)
		}
	}
}

// The listener "mapped" stands for a container's published port. It advertises the address of another cluster.
func TestAdvertisedAddressOfAnotherCluster(t *testing.T) {
	t.Parallel()
	other, named, mapped := newTestCluster(t, 1), newTestCluster(t, 1), testport.Address(t)
	named.Flags = append(named.Flags, "--kafka", "mapped://"+mapped+","+other.Kafka(1))
	for _, c := range []*testCluster{other, named} {
		c.StartAll()
		runSteps(t, c, []commandStep{{line: "topic create t -c eventstore.enable=true"}, {line: "stream append t k -d 1"}})
	}
	for _, line := range []string{
		"topic delete t", "topic create u", "topic alter t -c retention.ms=1", "produce t", "consume t", "replay t",
		"kafka-topics.sh --delete --topic t --bootstrap-server " + mapped,
	} {
		args := strings.Fields(line)
		if !strings.HasPrefix(line, "kafka-") {
			args = append(args, "-b", mapped, "--http", named.HTTP(1))
		}
		if _, problems, status := stela(t, "", args...); status == 0 || !strings.Contains(problems, other.Kafka(1)+", but a node of another cluster") {
			t.Errorf("%s: status %d, %s", line, status, problems)
		}
	}
	mustStela(t, "", "stream", "append", "t", "k", "-d", "2", "-b", mapped, "--http", named.HTTP(1)) // It can use HTTP instead.
	runSteps(t, other, []commandStep{{line: "replay t -q --count", out: []string{"1\n"}}, {line: "topic describe u", fails: "u"}})
}

// No machine has the address 192.0.2.1, so a node that passes the check still serves nothing.
func TestLaterStartsAreChecked(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	c.StopAll()
	serve := func(flags string) []string {
		return append([]string{"serve", "--data", c.Directory(1), "--http", c.HTTP(1)}, strings.Fields(flags)...)
	}
	const open = "--kafka 192.0.2.1:9092"
	checkCommandFails(t, serve(open), "other machines can reach kafka", "add --secure")
	checkCommandFails(t, serve(open+" --insecure"), "address not found")
	checkCommandFails(t, serve(open), "add --secure")
	checkCommandFails(t, serve(open+" --auth required -c sasl.oauthbearer.jwks.endpoint.url=file:///keys --insecure"), "iss and aud")
}

// A command that names a mapped port must not go on with the nodes' own addresses in another cluster.
func TestNodeAddressesOfAnotherCluster(t *testing.T) {
	t.Parallel()
	other := newTestCluster(t, 1)
	other.StartAll()
	mapped := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/cluster" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintf(w, `{"cluster": "mapped", "node": 1, "nodes": [{"node": 2, "http": %q}]}`, other.HTTP(1))
	}))
	defer mapped.Close()
	checkCommandFails(t, []string{"cluster", "resume", "1", "--http", mapped.Listener.Addr().String()}, "no leader")
}
