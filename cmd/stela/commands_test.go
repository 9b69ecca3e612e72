package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/valyala/fasthttp"
	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
)

// A commandStep is one command of a test that runs several after each other.
type commandStep struct {
	line  string // split at spaces
	stdin string
	out   []string // texts on standard output
	fails string   // text in the error, if the command must fail
}

// runSteps runs commands against a cluster. An error is one line.
func runSteps(t *testing.T, c *testCluster, steps []commandStep) {
	t.Helper()
	for _, step := range steps {
		args := append(strings.Fields(step.line), "-b", c.Kafka(1), "--http", c.HTTP(1))
		out, problems, status := stela(t, step.stdin, args...)
		if (status != 0) != (step.fails != "") || strings.Count(problems, "\n") > 1 {
			t.Fatalf("stela %s: status %d\n%s%s", step.line, status, out, problems)
		}
		if !strings.Contains(problems, step.fails) {
			t.Errorf("stela %s: %q does not say %q", step.line, problems, step.fails)
		}
		for _, want := range step.out {
			if !strings.Contains(out, want) {
				t.Errorf("stela %s: no %q in\n%s", step.line, want, out)
			}
		}
	}
}

// TestCommands runs commands against a node, one after the other.
func TestCommands(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runSteps(t, c, []commandStep{
		{line: "topic create t -p 3 -c retention.ms=86400000", out: []string{"t      3           1"}},
		{line: "topic create t", fails: "stela topic describe"},
		{line: "topic create t --if-not-exists", out: []string{"exists already"}},
		{line: "topic create u --dry-run -o json", out: []string{`"topic": "u"`}},
		{line: "topic create big -p 50000", fails: "a topic may have 10000"},
		{line: "topic list -o json", out: []string{`"topic": "t"`, `"partitions": 3`}},
		{line: "produce t -k : -z lz4 -H source=test -v", stdin: "a:1\nb:2\nc:3\n", out: []string{"partition", "offset 0"}},
		{line: "produce out -v -o json", stdin: "a\n", out: []string{`{"topic":"out","partition":0,"offset":0}` + "\n"}},
		{line: "produce out -v -o yaml", stdin: "a\n", out: []string{"---\ntopic: out\npartition: 0\noffset: 1\n"}},
		{line: "topic delete out", out: []string{"deleted"}},
		{line: "produce t -k :", stdin: "no separator\n", fails: `line 1 has no key separator ":"`},
		{line: `consume t --from-beginning --exit -f %k=%v/%h\n`, out: []string{"a=1/source=test", "b=2/", "c=3/"}},
		{line: "consume t --tail 2 --exit -o json", out: []string{`"topic":"t"`}},
		{line: "consume t -p 7 --from-beginning --exit", fails: "has no partition 7"},
		{line: "consume t --offset 100", fails: "offset 100 is beyond the end of t partition 0"},
		{line: "consume t --offset 100 --exit -p 1", fails: "offset 100 is beyond the end of t partition 1"},
		{line: "consume t --offset 100 -g nobodys", fails: "offset 100 is beyond the end of t partition 0"},
		{line: "consume t -g readers -n 2", out: []string{"\n"}},
		{line: "consume t -g readers --exit", out: []string{"\n"}},
		{line: "group list", out: []string{"readers", "Empty"}},
		{line: "group describe readers -o yaml", out: []string{"totalLag: 0", "state: Empty"}},
		{line: "group seek readers --to start", out: []string{"AFTER"}},
		{line: "group describe readers -o yaml", out: []string{"totalLag: 3"}},
		{line: "group delete readers", out: []string{"deleted"}},
		{line: "group describe readers", fails: "stela group list"},
		{line: "topic alter t -p 4 -c retention.ms=1000000", out: []string{"changed"}},
		{line: "topic alter t --delete-config retention.ms", out: []string{"changed"}},
		{line: "topic alter t -c retention.ms=5000000 --delete-config retention.bytes,retention.ms", fails: "retention.ms is given more than once"},
		{line: "topic alter t -c retention.ms=soon", fails: "soon"},
		{line: "topic describe t", out: []string{"PARTITION", "LEADER", "IN-SYNC", "OFFLINE", "3          1"}},
		{line: "replay t --count", out: []string{"3\n"}},
		{line: `replay t -q --key b -f %v\n`, out: []string{"2\n"}},
		{line: "replay t --to t:1,1", fails: "--to is beyond the end, which is t:"},
		{line: "replay t --to t:0,0,0 --count", out: []string{"0\n"}},
		{line: "replay t --to u:0", fails: "replay the same topics"},
		{line: "replay nothing --count", fails: "stela topic list"},
		{line: "topic create ledger -c eventstore.enable=true", out: []string{"ledger"}},
		{line: "stream append ledger s --expect none --type opened -d {}", out: []string{"0-0"}},
		{line: "stream append ledger s --expect none -d {}", fails: "--expect 0"},
		{line: "stream append ledger s --expect 0 --id e", stdin: "{\"n\":1}\n{\"n\":2}\n", out: []string{"1-2", "true"}},
		{line: "stream append ledger s --expect 0 --id e", stdin: "{\"n\":1}\n{\"n\":2}\n", out: []string{"1-2", "false"}},
		{line: "stream append ledger load --id load", stdin: "1\n2\n", out: []string{"0-1"}},
		{line: "stream append ledger load --id load", stdin: "1\n2\n3\n", fails: "load-1 (version 0), load-2 (version 1) are in the stream already, load-3 is not"},
		{line: "stream append ledger a%40b -d 1", out: []string{"0-0"}},
		{line: "stream read ledger a%40b", out: []string{"event"}},
		{line: "stream read ledger s", out: []string{"opened", `{"n":1}`, `{"n":2}`}},
		{line: "stream read ledger s --backward -n 1 -o json", out: []string{`"version": 2`}},
		{line: "stream read ledger nobody", fails: "stela stream append"},
		{line: "quota set user=alice client-id=* producer_byte_rate=10MiB request_percentage=12.5", out: []string{"user=alice client-id=*", "10485760", "12.5"}},
		{line: "quota set ip=* producer_byte_rate=1", fails: "not a quota of this type"},
		{line: "quota set alice producer_byte_rate=1", fails: "user=alice"},
		{line: "quota list user=alice -o json", out: []string{`"client-id": "*"`, `"producer_byte_rate": 10485760`}},
		{line: "quota delete user=alice", fails: "stela quota list"},
		{line: "quota delete user=alice client-id=* request_percentage", out: []string{"producer_byte_rate"}},
		{line: "quota delete user=alice client-id=*", out: []string{"QUOTA"}},
		{line: "cluster status", out: []string{"healthy           true", "without leader    0"}},
		{line: "topic delete t ledger", out: []string{"deleted"}},
		{line: "topic describe t", fails: "stela topic list"},
		{line: "version", out: []string{"version", "commit", "go1."}},
		{line: "completion bash", out: []string{"__start_stela"}},
	})
}

// TestUsersAndACLs manages users and what they may do.
func TestUsersAndACLs(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, "--auth", "optional")
	c.StartAll()
	runSteps(t, c, []commandStep{
		{line: "user list -o json", out: []string{"[]"}},
		{line: "user set alice", stdin: "secret\n", out: []string{"alice"}},
		{line: "user set bob -o json", stdin: "secret\nmore\n", out: []string{`"user": "bob"`}},
		{line: "user set bob --new-password /no/such", fails: "/no/such"},
		{line: "user set bob", fails: "standard input has no password"},
		{line: "user list", out: []string{"alice  SCRAM-SHA-256 SCRAM-SHA-512", "bob "}},
		{line: "user list -o yaml", out: []string{"- user: alice\n  mechanisms:\n    - SCRAM-SHA-256"}},
		{line: "user delete bob", out: []string{"bob"}},
		{line: "user delete bob", fails: "stela user list"},
		{line: "acl allow alice read --topic ord* --group billing", out: []string{"ALLOW       User:alice  READ       TOPIC     ord*", "READ       GROUP     billing"}},
		{line: "acl allow alice write --topic ord* --group billing", fails: "ACL of WRITE for GROUP billing"},
		{line: "acl allow alice read write --topic ord* --group billing", out: []string{"WRITE      TOPIC     ord*"}},
		{line: "acl deny * delete --topic orders -o json", out: []string{`"permission": "DENY"`, `"principal": "User:*"`}},
		{line: "acl allow alice read", fails: "--topic"},
		{line: "acl allow alice raed --topic t", fails: `unknown operation "raed"`},
		{line: "acl allow alice create --group g", fails: "does not apply"},
		{line: "acl list alice --topic orders", out: []string{"READ       TOPIC     ord*", "WRITE      TOPIC     ord*"}},
		{line: "acl list -o yaml", out: []string{"- permission: ALLOW\n  principal: User:alice"}},
		{line: "acl list --topic orders --group billing", out: []string{"TOPIC     ord*", "GROUP     billing"}},
		{line: "acl deny ann read --topic pay --topic hr,tax --host 10.0.0.1 --host 10.0.0.2", out: []string{"pay   10.0.0.1", "hr    10.0.0.2", "tax   10.0.0.1"}},
		{line: "acl delete ann --topic pay --topic hr --topic law", out: []string{"pay   10.0.0.2", "hr    10.0.0.1"}, fails: "no such ACL for TOPIC law"},
		{line: "acl list ann", out: []string{"tax   10.0.0.1", "tax   10.0.0.2"}},
		{line: "acl list user:ann", fails: "write User:ann"},
		{line: "acl delete ann", out: []string{"tax"}},
		{line: "acl delete alice write --topic ord*", out: []string{"WRITE      TOPIC     ord*"}},
		{line: "acl delete alice write --topic ord*", fails: "stela acl list User:alice"},
		{line: "acl delete alice", out: []string{"READ       GROUP     billing", "READ       TOPIC     ord*"}},
		{line: "acl list", out: []string{"DENY        User:*     DELETE"}},
	})
}

// TestSomeOfSeveralNames runs commands with existing and missing names. The existing ones are processed, and each missing
// one is reported on its own line.
func TestSomeOfSeveralNames(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	for _, topic := range []string{"a", "b"} {
		mustStela(t, "x\n", "produce", topic, "-b", c.Kafka(1))
		mustStela(t, "", "consume", topic, "-g", "of-"+topic, "--exit", "-b", c.Kafka(1))
	}
	for _, test := range []struct {
		line  string
		out   []string
		fails []string // one for each line of the error
	}{
		{"group describe of-a unknown of-b", []string{"of-a", "of-b", "total lag"}, []string{"describe group unknown"}},
		{"group describe unknown of-a -o json", []string{`"group": "of-a"`}, []string{"describe group unknown"}},
		{"group describe unknown nobody", nil, []string{"describe group unknown", "describe group nobody"}},
		{"group delete of-a unknown", []string{"of-a"}, []string{"delete group unknown"}},
		{"topic describe unknown a b", []string{"topic  a", "topic  b"}, []string{"topic unknown"}},
		{"topic alter a unknown b -c retention.ms=1000000", []string{"a      changed", "b      changed"}, []string{"topic unknown"}},
		{"topic alter a b -p 2 unknown", []string{"a      changed", "b      changed"}, []string{"topic unknown"}},
		{"topic create c a d", []string{"c ", "d "}, []string{"create topic a"}},
		{"topic delete unknown c nobody d", []string{"c      deleted", "d      deleted"}, []string{"delete topic unknown", "delete topic nobody"}},
	} {
		out, problems, status := stela(t, "", append(strings.Fields(test.line), "-b", c.Kafka(1))...)
		if status != 1 || strings.Count(problems, "\n") != len(test.fails) || (out == "") != (test.out == nil) {
			t.Errorf("stela %s: status %d\n%s%s", test.line, status, out, problems)
		}
		for i, line := range strings.SplitN(problems, "\n", len(test.fails)) {
			if !strings.Contains(line, test.fails[i]) {
				t.Errorf("stela %s: %q does not say %q", test.line, line, test.fails[i])
			}
		}
		for _, want := range test.out {
			if !strings.Contains(out, want) {
				t.Errorf("stela %s: no %q in\n%s", test.line, want, out)
			}
		}
	}
}

// TestTopicConfigs sets topic configs with --config, as with Kafka's tools, also when a file with such a name exists.
func TestTopicConfigs(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	file := filepath.Join(t.TempDir(), "a=b.yaml")
	if err := os.WriteFile(file, []byte("partitions: 3\ntopic-config: segment.ms=5000000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		line string
		want []string
	}{
		{"topic create t --config retention.ms=1000000 --config segment.ms=2000000 -c max.message.bytes=3000", []string{"1000000", "2000000", "3000"}},
		{"topic alter t --config=retention.ms=4000000", []string{"4000000", "2000000"}},
		{"topic create u --config " + file, []string{"5000000", "\n2 "}},
	} {
		args := strings.Fields(step.line)
		mustStela(t, "", append(args, "-b", c.Kafka(1))...)
		out := mustStela(t, "", "topic", "describe", args[2], "-b", c.Kafka(1))
		for _, want := range step.want {
			if !strings.Contains(out, want) {
				t.Errorf("after stela %s no %q in\n%s", step.line, want, out)
			}
		}
	}
	checkCommandFails(t, []string{"topic", "create", "v", "--config", "retention.ms", "-b", c.Kafka(1)}, "no such file", "topic config is name=value")
}

// TestNoNodeReachable runs commands against addresses without a node.
func TestNoNodeReachable(t *testing.T) {
	address := testport.Address(t)
	checkCommandFails(t, []string{"topic", "list", "-b", address}, address, "connection refused", "stela serve")
	checkCommandFails(t, []string{"stream", "read", "t", "k", "--http", address, "--timeout", "1s"}, address, "connection refused", "stela serve")
}

// TestListeners checks that clients of each of two listeners are told that listener's address.
func TestListeners(t *testing.T) {
	ports := testport.Reserve(t, 3)
	inside := fmt.Sprintf("127.0.0.1:%d", ports)
	outside := fmt.Sprintf("127.0.0.1:%d", ports+1)
	told := fmt.Sprintf("localhost:%d", ports+1)
	web := fmt.Sprintf("127.0.0.1:%d", ports+2)
	config := filepath.Join(t.TempDir(), "stela.yaml")
	text := fmt.Sprintf("data: %s\nhttp: %s\nkafka:\n  - inside://%s\n  - outside://%s,%s\nbroker-config:\n  num.partitions: 5\n",
		t.TempDir(), web, inside, outside, told)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := process.Start(process.Config{Path: binary(), Args: []string{"serve", "--config", config, "--disk-hang", "1m"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	for bootstrap, want := range map[string]string{inside: inside, outside: told} {
		cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		var status struct{ Nodes []struct{ Kafka string } }
		testcluster.Eventually(t, "an answer of "+bootstrap, func(context.Context) error {
			out, problems, code := stela(t, "", "cluster", "status", "-b", bootstrap, "-o", "json")
			if code != 0 {
				return fmt.Errorf("status %d: %s", code, problems)
			}
			return json.Unmarshal([]byte(out), &status)
		})
		if len(status.Nodes) != 1 || status.Nodes[0].Kafka != want {
			t.Errorf("through %s the node is at %+v, want %s", bootstrap, status.Nodes, want)
		}
	}
	mustStela(t, "x\n", "produce", "made", "-b", inside)
	cl, err := kgo.NewClient(kgo.SeedBrokers(inside))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	details, err := kadm.NewClient(cl).ListTopics(t.Context(), "made")
	if n := len(details["made"].Partitions); err != nil || n != 5 {
		t.Errorf("a topic made by itself has %d partitions, want 5, %v", n, err)
	}
}

// TestClusterUp starts a cluster with one command, stops it, and kills it.
func TestClusterUp(t *testing.T) {
	ports := testport.Reserve(t, 9)
	said := &testcluster.Output{}
	up := func() *process.Process {
		p, err := process.Start(process.Config{Path: binary(), Output: said, Args: []string{
			"cluster", "up", "--data", filepath.Join(t.TempDir(), "data"), "--kafka-port", strconv.Itoa(ports),
			"--http-port", strconv.Itoa(ports + 3), "--raft-port", strconv.Itoa(ports + 6), "--", "--log-level", "info", "--disk-hang", "1m",
		}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		ready := strings.Count(said.String(), "cluster is ready")
		testcluster.Eventually(t, "a cluster that is ready", func(context.Context) error {
			if strings.Count(said.String(), "cluster is ready") == ready {
				return fmt.Errorf("it said %q", said.Tail(5))
			}
			return nil
		})
		return p
	}
	p := up()
	if out := said.String(); !strings.Contains(out, "node 1 | ") || !strings.Contains(out, "node 3 | ") {
		t.Errorf("lines have no prefix: %s", out)
	}
	if status, page, err := fasthttp.Get(nil, "http://"+testport.Loopback(ports+3)+"/console/"); status != 200 || !strings.Contains(string(page), "<title>Stela") {
		t.Errorf("the console has status %d: %v", status, err)
	}
	p.Signal(syscall.SIGTERM)
	if err := p.Err(); err != nil {
		t.Errorf("after SIGTERM: %v", err)
	}
	p = up()
	p.Kill()
	testcluster.Eventually(t, "ports that are free: no child outlives its parent", func(context.Context) error {
		for port := ports; port < ports+9; port++ {
			if conn, err := net.Dial("tcp", testport.Loopback(port)); err == nil {
				conn.Close()
				return fmt.Errorf("a node still listens on port %d", port)
			}
		}
		return nil
	})
}

// TestDump prints the files of a stopped node.
func TestDump(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	mustStela(t, strings.Repeat("line\n", 100), "produce", "t", "-b", c.Kafka(1), "-z", "zstd")
	c.Stop(1)
	segments, err := filepath.Glob(filepath.Join(c.Directory(1), "log", "*.segment"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	before := hashFolder(t, c.Directory(1))
	out := mustStela(t, "", append([]string{"dump", "segment", "--batches"}, segments...)...)
	for _, want := range []string{"offsets 0-", "zstd", "a clean end"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in %s", want, out)
		}
	}
	for line := range strings.Lines(mustStela(t, "", "dump", "segment", segments[0], "-o", "json")) {
		if !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %s", line)
		}
	}
	for _, args := range [][]string{{"dump", "segment", segments[0]}, {"dump", "index", c.Directory(1)}} {
		out := mustStela(t, "", append(args, "-o", "yaml")...)
		for document := range strings.SplitSeq(strings.TrimPrefix(out, "---\n"), "---\n") {
			if fields := map[string]any{}; yaml.Unmarshal([]byte(document), &fields) != nil || len(fields) < 2 {
				t.Errorf("%s is not YAML: %s", args[1], document)
			}
		}
	}
	out = mustStela(t, "", "dump", "index", c.Directory(1))
	for _, want := range []string{"applied  shard 0", "applied  shard 1", "run      partition"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in %s", want, out)
		}
	}
	if hashFolder(t, c.Directory(1)) != before {
		t.Error("dump changed a segment")
	}
	checkCommandFails(t, []string{"dump", "segment", "/etc/passwd"}, "/etc/passwd", "not a segment file")
	checkCommandFails(t, []string{"dump", "index", t.TempDir()}, "no index")
}
