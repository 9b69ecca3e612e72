package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
)

// A scriptStep is one call of a Kafka script of a test that makes several after each other.
type scriptStep struct {
	line  string // without --bootstrap-server, split at spaces
	stdin string
	out   string // regular expression for all of standard output
	fails string // text in the error, if the script must fail
}

// runScripts runs scripts against a cluster. An error is one line.
func runScripts(t *testing.T, c *testCluster, steps []scriptStep) {
	t.Helper()
	for _, step := range steps {
		args := append(strings.Fields(step.line), "--bootstrap-server", c.Kafka(1))
		out, problems, status := stela(t, step.stdin, args...)
		if (status != 0) != (step.fails != "") || strings.Count(problems, "\n") > 1 {
			t.Fatalf("%s: status %d\n%s%s", step.line, status, out, problems)
		}
		if !strings.Contains(problems, step.fails) {
			t.Errorf("%s: %q does not say %q", step.line, problems, step.fails)
		}
		if !regexp.MustCompile(`^(?:` + step.out + `)$`).MatchString(out) {
			t.Errorf("%s printed\n%swanted\n%s", step.line, out, step.out)
		}
	}
}

// TestKafkaScripts calls the scripts as people do who come from Kafka.
func TestKafkaScripts(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	truncated := filepath.Join(t.TempDir(), "offsets.json")
	if err := os.WriteFile(truncated, []byte(`{"partitions": [{"topic": "keyed", "partition": 0, "offset": 1}], "version": 1}`), 0o600); err != nil {
		t.Fatal(err)
	}
	runScripts(t, c, []scriptStep{
		{line: "kafka-topics.sh --create --topic orders --partitions 2 --replication-factor 1 --config retention.ms=86400000", out: "Created topic orders.\n"},
		{line: "kafka-topics.sh --create --topic orders", fails: "already exists"},
		{line: "kafka-topics --create --topic orders --if-not-exists"},
		{line: "kafka-topics.sh --list", out: "orders\n"},
		{
			line: "kafka-topics.sh --describe --topic ord.*",
			out: `Topic: orders\tTopicId: [\w-]{22}\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: retention.ms=86400000\n` +
				`\tTopic: orders\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n` +
				`\tTopic: orders\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n`,
		},
		{line: "kafka-topics.sh --describe --under-replicated-partitions"},
		{line: "kafka-topics.sh --alter --topic orders --partitions 3"},
		{line: "kafka-topics.sh --describe --topic nothing", fails: "topic 'nothing' does not exist as expected"},
		{line: "kafka-topics.sh --delete --topic nothing --if-exists"},
		{line: "kafka-topics.sh --list --zookeeper localhost", fails: "there is no ZooKeeper; use --bootstrap-server"},
		{line: "kafka-topics.sh --lisst", fails: "the nearest is --list"},

		{
			line:  "kafka-console-producer.sh --topic keyed --property parse.key=true --property parse.headers=true --property null.marker=NULL --compression-codec",
			stdin: "a:1,b:2\tk\tv\nNULL\tk\tNULL\n",
		},
		{line: "kafka-console-producer.sh --topic keyed --property parse.key=true", stdin: "v\n", fails: "no key separator found on line number 1: 'v'"},
		{line: "kafka-console-producer.sh --topic orders --sync --request-required-acks 1", stdin: "one\r\ntwo"},
		{line: "kafka-console-consumer.sh --topic orders --from-beginning --max-messages 2", out: "(one\ntwo\n|two\none\n)"},
		{
			line: "kafka-console-consumer.sh --topic keyed --partition 0 --offset earliest --timeout-ms 1000 --property print.key=true " +
				"--property print.headers=true --property print.offset=true --property print.timestamp=true --property key.separator=|",
			out: `CreateTime:\d{13}\|Offset:0\|a:1,b:2\|k\|v\nCreateTime:\d{13}\|Offset:1\|NO_HEADERS\|k\|null\n`,
		},
		{line: "kafka-console-consumer.sh --topic keyed --from-beginning --group readers --max-messages 1", out: "v\n"},
		{line: "kafka-console-consumer.sh --topic keyed --from-beginning --group readers --max-messages 1", out: "null\n"},
		{line: "kafka-console-consumer.sh --topic keyed --partition 7", fails: "topic keyed has no partition 7"},
		{line: "kafka-console-consumer.sh --topic keyed --formatter com.example.Mine", fails: "Java classes cannot be used"},

		{line: "kafka-get-offsets.sh --topic keyed", out: "keyed:0:2\n"},
		{line: "kafka-delete-records.sh --offset-json-file " + truncated, out: "Executing records delete operation\nRecords delete operation completed:\npartition: keyed-0\tlow_watermark: 1\n"},
		{line: "kafka-get-offsets.sh --topic-partitions keyed:0,orders:1-2 --time earliest", out: "keyed:0:1\norders:1:0\n"},
		{line: "kafka-get-offsets.sh --topic nothing", fails: "could not match any topic-partitions"},
		{line: "kafka-topics.sh --delete --topic keyed"},
	})
}

// TestKafkaGroupScript: groups are described and reset as with Kafka's script, whose columns others parse.
func TestKafkaGroupScript(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	plan := filepath.Join(t.TempDir(), "plan.csv")
	if err := os.WriteFile(plan, []byte("\ufefforders,0,1\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const (
		groups = "kafka-consumer-groups.sh "
		reset  = groups + "--reset-offsets --group audit "
		header = `\nGROUP {11}TOPIC {11}PARTITION  NEW-OFFSET\n`
	)
	row := func(offset string) string { return `audit {11}orders {10}0 {10}` + offset + `\n` }
	runScripts(t, c, []scriptStep{
		{line: "kafka-console-producer.sh --topic orders", stdin: "1\n2\n3\n"},
		{line: "kafka-console-consumer.sh --topic orders --group audit --from-beginning --max-messages 2", out: "1\n2\n"},
		{line: groups + "--list", out: "audit\n"},
		{line: groups + "--list --state", out: "GROUP +STATE\naudit +Empty\n"},
		{
			line: groups + "--describe --group audit",
			out: `\nGROUP +TOPIC +PARTITION +CURRENT-OFFSET +LOG-END-OFFSET +LAG +CONSUMER-ID +HOST +CLIENT-ID\n` +
				`audit +orders +0 +2 +3 +1 +- +- +-\n`,
		},
		{line: groups + "--describe --group audit --state", out: `\nGROUP +COORDINATOR \(ID\) +ASSIGNMENT-STRATEGY +STATE +#MEMBERS\naudit +127.0.0.1:\d+ +\(1\) +- +Empty +0\n`},
		{line: groups + "--describe --group nobody", fails: "consumer group 'nobody' does not exist"},
		{line: groups + "--describe", fails: "needs --group or --all-groups"},
		{line: reset + "--topic orders --to-earliest", out: header + row("0")},
		{line: reset + "--all-topics --shift-by -1 --dry-run", out: header + row("1")},
		{line: reset + "--topic orders:0 --to-offset 99 --dry-run", out: header + row("3")},
		{line: reset + "--all-topics --to-datetime 2020-01-01T00:00:00.000 --dry-run", out: header + row("0")},
		{line: reset + "--all-topics --to-current --export --dry-run", out: "orders,0,2\n\n"},
		{line: reset + "--from-file " + plan + " --execute", out: header + row("1")},
		{line: reset + "--to-earliest", fails: "needs --topic or --all-topics"},
		{line: "kafka-console-consumer.sh --topic orders --group audit --max-messages 2", out: "2\n3\n"},
		{line: groups + "--delete-offsets --group audit --topic orders", out: "Request succeeded for .*\n\nTOPIC +PARTITION +STATUS\norders +0 +Successful\n"},
		{line: groups + "--delete --group audit", out: "Deletion of requested consumer groups \\('audit'\\) was successful.\n"},
	})
}

// TestKafkaAdminScripts: configs, quotas, passwords and ACLs.
func TestKafkaAdminScripts(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	const (
		configs = "kafka-configs.sh "
		acls    = "kafka-acls.sh "
	)
	resource := func(pattern string) string {
		return "ACLs for resource `ResourcePattern\\(resourceType=TOPIC, name=orders, patternType=" + pattern + "\\)`:\n"
	}
	entry := func(operation string) string {
		return `\t\(principal=User:bob, host=\*, operation=` + operation + `, permissionType=ALLOW\)`
	}
	runScripts(t, c, []scriptStep{
		{line: "kafka-topics.sh --create --topic orders", out: "Created topic orders.\n"},
		{line: configs + "--alter --entity-type topics --entity-name orders --add-config cleanup.policy=[compact,delete],retention.ms=86400000", out: "Completed updating config for topic orders.\n"},
		{line: configs + "--alter --topic orders --delete-config retention.ms", out: "Completed updating config for topic orders.\n"},
		{line: configs + "--alter --topic orders --delete-config retention.ms", fails: "retention.ms is not set"},
		{
			line: configs + "--describe --topic orders",
			out:  "Dynamic configs for topic orders are:\n  cleanup.policy=compact,delete sensitive=false synonyms=\\{DYNAMIC_TOPIC_CONFIG:cleanup.policy=compact,delete, DEFAULT_CONFIG:log.cleanup.policy=delete\\}\n",
		},
		{line: configs + "--alter --topic orders --add-config retention.ms=soon", fails: "soon"},
		{line: configs + "--alter --entity-type brokers --entity-default --add-config log.retention.ms=86400000", out: "Completed updating default config for brokers in the cluster.\n"},
		{line: configs + "--describe --broker-defaults", out: "Default configs for brokers in the cluster are:\n  log.retention.ms=86400000 .*\n"},
		{line: configs + "--alter --user alice --add-config SCRAM-SHA-512=[iterations=8192,password=a,b]", out: "Completed updating config for user alice.\n"},
		{line: configs + "--alter --user alice --client-defaults --add-config producer_byte_rate=20000000", out: "Completed updating config for user alice.\n"},
		{line: configs + "--describe --entity-type users", out: "SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-512=iterations=8192\n"},
		{line: configs + "--describe --entity-type users --entity-type clients", out: "Quota configs for user-principal 'alice', the default client-id are producer_byte_rate=2.0E7\n"},
		{line: configs + "--describe --entity-type things", fails: "use topics, brokers, groups, users, clients or ips"},

		{line: acls + "--add --allow-principal User:bob --producer --topic orders", out: "Adding " + resource("LITERAL") + entry("WRITE") + `\n` + entry("CREATE") + `\n` + entry("DESCRIBE") + "\n\n"},
		{line: acls + "--add --allow-principal User:bob --operation Read --topic orders --resource-pattern-type prefixed", out: "Adding " + resource("PREFIXED") + entry("READ") + "\n\n"},
		{line: acls + "--remove --topic orders --force"},
		{line: acls + "--remove --topic orders --resource-pattern-type prefixed", stdin: "n\n"},
		{line: acls + "--list", out: "Current " + resource("PREFIXED") + entry("READ") + "\n\n"},
		{line: acls + "--add --topic orders", fails: "needs --allow-principal or --deny-principal"},

		{line: "kafka-producer-perf-test.sh --topic perf --num-records 1000 --record-size 100 --throughput -1 --producer-props acks=1 linger.ms=5", out: `1000 records sent, [\d.]+ records/sec \([\d.]+ MB/sec\), [\d.]+ ms avg latency, .* ms 99.9th.\n`},
		{line: "kafka-producer-perf-test.sh --topic paid --num-records 100 --payload-monotonic --throughput -1 --transactional-id payments", out: `100 records sent, .*\n`},
		{line: "kafka-console-consumer.sh --topic paid --isolation-level read_committed --from-beginning --max-messages 2", out: "0\n1\n"},
		{line: "kafka-transactions.sh list", out: `TransactionalId\tCoordinator\tProducerId\tTransactionState\t\npayments +\t1 +\t\d+ +\tCompleteCommit +\t\n`},
		{line: "kafka-transactions.sh describe --transactional-id payments", out: `CoordinatorId\t.*\n1 +\tpayments +\t.*\n`},
		{line: "kafka-transactions.sh describe-producers --topic paid --partition 0", out: `ProducerId\t.*\n\d+ +\t.*\tNone +\t\n`},
		{line: "kafka-transactions.sh find-hanging --topic paid", out: `Topic\t.*\n`},
		{line: "kafka-transactions.sh abort --topic paid --partition 0 --start-offset 0", fails: "could not find any open transactions"},
		{line: "kafka-transactions.sh", fails: "give exactly one of list, describe"},
		{line: "kafka-consumer-perf-test.sh --topic perf --messages 1000", out: `start.time, end.time, .*\n[\d-]+ [\d:]+, [\d-]+ [\d:]+, 0.0954, [\d.]+, 1000, .*\n`},
		{line: "kafka-log-dirs.sh --describe --topic-list perf", out: `Querying .*\nReceived log directory information from brokers 1\n\{"brokers":\[\{"broker":1,"logDirs":\[\{"partitions":\[\{"partition":"perf-0","size":\d+,.*\n`},
		{line: "kafka-broker-api-versions.sh", out: `127.0.0.1:\d+ \(id: 1 rack: null isFenced: false\) -> \(\n(?:\t\w+\(\d+\): \d+(?: to \d+)? \[usable: \d+\],?\n)+\)\n`},
	})
}

// TestKafkaClusterScripts: leaders, the quorum and features.
func TestKafkaClusterScripts(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	file := filepath.Join(t.TempDir(), "partitions.json")
	text := "\ufeff" + `{"partitions": [{"topic": "orders", "partition": 1}, {"topic": "orders", "partition": 0}]}` + "\r\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	const (
		elect  = "kafka-leader-election.sh --election-type preferred "
		quorum = "kafka-metadata-quorum.sh "
	)
	runScripts(t, c, []scriptStep{
		{line: "kafka-topics.sh --create --topic orders --partitions 2", out: "Created topic orders.\n"},
		{line: "kafka-console-producer.sh --topic orders", stdin: "it has a leader\n"},
		{line: elect + "--all-topic-partitions"},
		{line: elect + "--path-to-json-file " + file, out: "Valid replica already elected for partitions orders-0, orders-1\n"},
		{line: elect + "--topic orders --partition 2", out: `Error completing .* orders-2: .*\n`, fails: "elect the leader of orders-2"},
		{line: elect + "--topic orders --partition 4294967296", fails: "give the number of a partition"},
		{line: elect + "--topic orders", fails: "--topic and --partition together"},
		{line: "kafka-leader-election.sh --all-topic-partitions", fails: "give --election-type"},
		{line: "kafka-delete-records.sh --offset-json-file " + file, fails: "entry 1 needs an offset"},

		{line: quorum + "describe --status", out: `ClusterId: {14}\S+\nLeaderId: +1\n(?:\w+: +\d+\n){4}CurrentVoters: +\[\{"id": 1, .*\}\]\nCurrentObservers: +\[\]\n`},
		{line: quorum + "describe --replication --human-readable", out: `NodeId\t.*\n1 +\t[\w-]{22}\t\d+ +\t0 +\t(?:\d+ ms ago +\t){2}Leader\t\n`},
		{line: quorum + "describe", fails: "exactly one of --status, --replication"},
		{line: quorum + "add-controller", fails: "add-controller: every node is a controller"},

		{line: "kafka-features.sh describe --node-id 1", out: `(?:Feature: [\w.]+\.version +SupportedMinVersion: .*\n)+`},
		{line: "kafka-features.sh describe --node-id 2", fails: "broker 2 is unknown or down"},
		{line: "kafka-features.sh upgrade --release-version 4.4", fails: "as soon as all nodes have them"},
	})
}

// TestInstallKafkaScripts: links make this program a Kafka script, and other files stay.
func TestInstallKafkaScripts(t *testing.T) {
	folder := t.TempDir()
	own := filepath.Join(folder, "kafka-topics.sh")
	if err := os.WriteFile(own, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time, it replaces its links
		_, problems, status := stela(t, "", "kafka-scripts", "install", folder)
		if status != 1 || strings.Count(problems, "\n") != 1 || !strings.Contains(problems, "kafka-topics.sh exists and is not a link to this program") {
			t.Errorf("status %d: %s", status, problems)
		}
	}
	if text, err := os.ReadFile(own); err != nil || string(text) != "mine" {
		t.Errorf("a script of somebody else is now %q, %v", text, err)
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(folder, "kafka-console-consumer.sh"), "--version")
	cmd.Env = process.Environment()
	if out, err := cmd.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "4.") {
		t.Errorf("%s, %v", out, err)
	}
}

func TestReplicaAssignment(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	const topics = "kafka-topics.sh --topic t "
	runScripts(t, c, []scriptStep{
		{line: topics + "--create --replica-assignment 1:1", fails: "different nodes"},
		{line: topics + "--create --replica-assignment 1:2,1", fails: "same number"},
		{line: topics + "--create --replica-assignment 1 --partitions 3", fails: "leave out --partitions"},
		{line: topics + "--create --replica-assignment 0:1,1:2", out: "Created topic t.\n"},
		{line: topics + "--describe", out: "(?s).*PartitionCount: 2.*"},
		{line: topics + "--alter --partitions 3 --replica-assignment 1", fails: "list all 3"},
		{line: topics + "--alter --partitions 3 --replica-assignment 1,1,1"},
		{line: topics + "--describe", out: "(?s).*PartitionCount: 3.*"},
	})
}
