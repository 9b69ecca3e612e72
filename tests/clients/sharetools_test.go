package clients

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These are the classes that kafka-console-share-consumer.sh, kafka-share-groups.sh,
// kafka-share-consumer-perf-test.sh, kafka-configs.sh and kafka-groups.sh run.
const (
	shareConsoleTool     = "org.apache.kafka.tools.consumer.ConsoleShareConsumer"
	shareGroupsTool      = "org.apache.kafka.tools.consumer.group.ShareGroupCommand"
	sharePerformanceTool = "org.apache.kafka.tools.ShareConsumerPerformance"
	configsTool          = "org.apache.kafka.tools.ConfigCommand"
	groupsTool           = "org.apache.kafka.tools.GroupsCommand"
)

// TestShareTools takes a share group through its life with Kafka's tools.
func TestShareTools(t *testing.T) {
	longTest(t)
	covers(t, "Kafka's scripts "+newestKafka, "console-share-consumer with release and reject, share-groups with reset and deletion, share-consumer-perf-test, groups, configs of groups")
	q := newToolQueue(t, brokers, 1)
	q.expect(configsTool, "--describe --entity-type groups --entity-name NAME", `share.auto.offset.reset=earliest`)
	q.produce(3)

	// Released records come again with a higher delivery count. Rejected and accepted ones do not.
	// A consumer may fetch its released records once more before it closes, which counts as well.
	const console = "--topic NAME --group NAME --formatter-property print.delivery=true "
	q.expect(shareConsoleTool, console+"--max-messages 3 --release", `^Delivery:1\t0\nDelivery:1\t1\nDelivery:1\t2\n$`)
	q.expect(shareGroupsTool, "--describe --offsets --group NAME", `NAME\s+NAME\s+0\s+0\s+3\s`)
	q.expect(shareConsoleTool, console+"--max-messages 3 --reject", `^Delivery:[23]\t0\nDelivery:[23]\t1\nDelivery:[23]\t2\n$`)
	q.produce(2)
	q.expect(shareConsoleTool, console+"--max-messages 2", `^Delivery:1\t3\nDelivery:1\t4\n$`)
	q.expect(shareGroupsTool, "--describe --offsets --group NAME", `NAME\s+NAME\s+0\s+5\s+0\s`)
	q.expect(shareGroupsTool, "--list", `(?m)^NAME$`)
	q.expect(groupsTool, "--list", `NAME\s+Share\s+share`)

	q.expect(shareGroupsTool, "--reset-offsets --to-earliest --execute --topic NAME --group NAME", `NAME\s+NAME\s+0\s+0\s`)
	member := franz(t, kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ClientID("worker"))
	for offset := int64(0); offset < 5; {
		fetches := member.PollFetches(q.ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		for record := range fetches.RecordsAll() {
			if record.Offset != offset || record.DeliveryCount() != 1 {
				t.Fatalf("after the reset, offset %d came with delivery count %d; want offset %d for the first time", record.Offset, record.DeliveryCount(), offset)
			}
			record.Ack(kgo.AckAccept)
			offset++
		}
	}
	q.expect(shareGroupsTool, "--describe --members --group NAME", `NAME\s+\S+\s+\S*127.0.0.1\s+worker\s+1\s+NAME:0`)
	q.expect(shareGroupsTool, "--describe --state --group NAME", `NAME\s+127.0.0.1:\d+\s+\(\d\)\s+Stable\s+1\s`)
	member.Close()
	q.expect(shareGroupsTool, "--list --state", `NAME\s+Empty`)

	q.produce(5000)
	q.expect(sharePerformanceTool, "--topic NAME --group NAME --num-records 5000 --threads 2 --timeout 60000", `, 5000, `)
	q.expect(shareGroupsTool, "--delete-offsets --topic NAME --group NAME", `NAME\s+Successful`)
	q.expect(shareGroupsTool, "--describe --offsets --group NAME", `has no offset information`)
	q.expect(shareGroupsTool, "--delete --group NAME", `was successful`)
	if listed := q.run(shareGroupsTool, "--list"); strings.Contains(listed, q.name) {
		t.Errorf("the deleted group is listed:\n%s", listed)
	}
}

// TestShareToolsWithKills kills every node once while one of Kafka's share consumers is running.
// Records are produced before each kill and while the node is down, so the consumer can finish only
// if it follows the new leaders.
func TestShareToolsWithKills(t *testing.T) {
	longTest(t)
	const partitions, perStep = 6, 3000
	const total = (2*nodes + 1) * perStep
	killAll := func(c *testcluster.Cluster, q *toolQueue) {
		q.produce(perStep)
		q.awaitSettled()
		for node := 1; node <= nodes; node++ {
			q.produce(perStep)
			c.Kill(node)
			q.produce(perStep)
			c.StartAll()
		}
	}
	t.Run("console consumer", func(t *testing.T) {
		covers(t, "Kafka's scripts "+newestKafka, "console-share-consumer and share-groups while nodes are killed")
		c := startNodes(t)
		q := newToolQueue(t, bootstrap(c), partitions)
		consumer := q.start(shareConsoleTool, "--topic NAME --group NAME")
		killAll(c, q)
		q.awaitSettled()
		consumer.interrupt()
		printed, _ := consumer.wait() // Java reports the signal in its exit status.
		values := strings.Fields(printed)
		t.Logf("%d records were printed for %d that were produced", len(values), total)
		slices.Sort(values)
		for i := range total {
			if _, found := slices.BinarySearch(values, strconv.Itoa(i)); !found {
				t.Fatalf("record %d was not printed", i)
			}
		}
		c.Kill(1)
		q.expect(shareGroupsTool, "--describe --offsets --group NAME", fmt.Sprintf(`(NAME\s+NAME\s+\d\s+%d\s+0\s+){%d}`, total/partitions, partitions))
	})
	t.Run("performance test", func(t *testing.T) {
		covers(t, "Kafka's scripts "+newestKafka, "share-consumer-perf-test while nodes are killed")
		c := startNodes(t)
		q := newToolQueue(t, bootstrap(c), partitions)
		// The tool also counts records that are delivered again. It waits for twice as many as killAll
		// produces, so that duplicates do not end it before the last kill.
		consumer := q.start(sharePerformanceTool, fmt.Sprintf("--topic NAME --group NAME --num-records %d --timeout 120000", 2*total))
		killAll(c, q)
		q.awaitSettled()
		q.produce(total)
		printed, err := consumer.wait()
		if err != nil {
			t.Fatalf("%v\n%s", err, printed)
		}
		t.Log(printed)
		result := regexp.MustCompile(`, (\d+), \d+\n`).FindStringSubmatch(printed)
		if result == nil {
			t.Fatal("the tool printed no result")
		}
		if consumed, err := strconv.Atoi(result[1]); err != nil || consumed < 2*total {
			t.Errorf("the tool consumed %s records, want at least %d", result[1], 2*total)
		}
	})
}

// A toolQueue is a topic and a share group of the same name, which starts at the topic's first
// record. In the options and patterns that its methods take, NAME stands for that name.
type toolQueue struct {
	t          *testing.T
	ctx        context.Context
	name       string
	brokers    string
	libraries  string
	client     *kgo.Client
	partitions int
	produced   int
}

func newToolQueue(t *testing.T, brokers string, partitions int) *toolQueue {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*smokeTimeout)
	t.Cleanup(cancel)
	q := &toolQueue{t: t, ctx: ctx, name: unique("queue"), brokers: brokers, libraries: kafkaTools(t), partitions: partitions}
	q.client = franz(t, kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if _, err := kadm.NewClient(q.client).CreateTopic(ctx, int32(partitions), nodes, nil, q.name); err != nil {
		t.Fatal(err)
	}
	q.expect(configsTool, "--alter --entity-type groups --entity-name NAME --add-config share.auto.offset.reset=earliest", `Completed updating config for group NAME`)
	return q
}

// produce appends the next numbers to the partitions in turn.
func (q *toolQueue) produce(count int) {
	q.t.Helper()
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: q.name, Partition: int32(q.produced % q.partitions), Value: []byte(strconv.Itoa(q.produced))}
		q.produced++
	}
	if err := q.client.ProduceSync(q.ctx, records...).FirstErr(); err != nil {
		q.t.Fatal(err)
	}
}

// awaitSettled waits until the group has acknowledged every record that was produced.
func (q *toolQueue) awaitSettled() {
	q.t.Helper()
	ctx, cancel := context.WithTimeout(q.ctx, smokeTimeout/2)
	defer cancel()
	eventually(ctx, q.t, "the group acknowledges all records", func() (bool, error) {
		request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: q.name}}
		response, err := request.RequestWith(ctx, q.client)
		if err != nil {
			return false, err
		}
		settled := 0
		for _, group := range response.Groups {
			for _, topic := range group.Topics {
				for _, p := range topic.Partitions {
					settled += int(p.StartOffset)
				}
			}
		}
		if settled != q.produced {
			return false, fmt.Errorf("%d of %d are settled", settled, q.produced)
		}
		return true, nil
	})
}

func (q *toolQueue) arguments(options string) []string {
	return strings.Fields(strings.ReplaceAll(options, "NAME", q.name))
}

func (q *toolQueue) run(class, options string) string {
	q.t.Helper()
	return runTool(q.t, q.libraries, class, q.brokers, q.arguments(options)...)
}

// expect runs a tool, whose output must match a regular expression.
func (q *toolQueue) expect(class, options, want string) {
	q.t.Helper()
	if out := q.run(class, options); !regexp.MustCompile(strings.ReplaceAll(want, "NAME", q.name)).MatchString(out) {
		q.t.Errorf("%s %s printed %q, which does not match %s", class, options, out, want)
	}
}

// A runningTool is one of Kafka's tools that runs beside the test.
type runningTool struct {
	t   *testing.T
	cmd *exec.Cmd
	out strings.Builder
}

// start starts a tool, which ends with the test at the latest.
func (q *toolQueue) start(class, options string) *runningTool {
	q.t.Helper()
	tool, problems := &runningTool{t: q.t}, &testcluster.Output{}
	tool.cmd = exec.CommandContext(q.ctx, "java", toolArguments(q.libraries, class, q.brokers, q.arguments(options))...)
	tool.cmd.Stdout, tool.cmd.Stderr = &tool.out, problems
	if err := tool.cmd.Start(); err != nil {
		q.t.Fatal(err)
	}
	q.t.Cleanup(func() {
		_ = tool.cmd.Wait() // The test's context has ended the tool, unless the test has waited for it.
		if q.t.Failed() {
			q.t.Logf("the end of the errors of %s:\n%s", class, problems.Tail(40))
		}
	})
	return tool
}

// interrupt asks the tool to close its consumer and exit.
func (r *runningTool) interrupt() {
	r.t.Helper()
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		r.t.Error(err)
	}
}

// wait returns the tool's output once it has exited.
func (r *runningTool) wait() (string, error) {
	err := r.cmd.Wait()
	return r.out.String(), err
}
