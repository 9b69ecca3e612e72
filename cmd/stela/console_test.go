package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testcluster"
)

// stelaCommand returns a command that is not started yet, for tests that connect its input or output themselves.
func stelaCommand(t *testing.T, c *testCluster, line string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, binary(), append(strings.Fields(line), c.Kafka(1))...)
	cmd.Env = process.Environment()
	return cmd
}

func TestConsoleConsumerGroups(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	const consume = "kafka-console-consumer.sh --topic t --max-messages 1 "
	runScripts(t, c, []scriptStep{
		{line: "kafka-console-producer.sh --topic t", stdin: "1\n"},
		{line: consume + "--from-beginning --group manual --consumer-property enable.auto.commit=false", out: "1\n"},
		{line: consume + "--from-beginning --group manual --consumer-property enable.auto.commit=false", out: "1\n"},
		{line: consume + "--from-beginning --group new --command-property group.protocol=consumer", out: "1\n"},
		{line: "kafka-consumer-groups.sh --list --type", out: `(?s).*\nnew +Consumer\n.*`},
		{line: consume + "--group new --command-property group.protocol=share", fails: "use classic or consumer"},
	})
}

// TestConsoleConsumerCommitsItsStart: a group that has printed nothing yet goes on from where it first started.
func TestConsoleConsumerCommitsItsStart(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runScripts(t, c, []scriptStep{{line: "kafka-console-producer.sh --topic t", stdin: "1\n"}})
	first := stelaCommand(t, c, "kafka-console-consumer.sh --topic t --group late --bootstrap-server")
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "the commit of the start", func(context.Context) error {
		if out, _, _ := stela(t, "", "kafka-consumer-groups.sh", "--describe", "--group", "late", "--bootstrap-server", c.Kafka(1)); !regexp.MustCompile(`late +t +0 +1 `).MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
	if err := errors.Join(first.Process.Signal(os.Interrupt), first.Wait()); err != nil {
		t.Fatal(err)
	}
	runScripts(t, c, []scriptStep{
		{line: "kafka-console-producer.sh --topic t", stdin: "2\n"},
		{line: "kafka-console-consumer.sh --topic t --group late --max-messages 1", out: "2\n"},
	})
}

// TestConsumerWithClosedOutput: as after "| head". The member leaves its group, and commits nothing that it could not print.
func TestConsumerWithClosedOutput(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runScripts(t, c, []scriptStep{{line: "kafka-console-producer.sh --topic t", stdin: "1\n"}})
	for _, line := range []string{"kafka-console-consumer.sh --topic t --group g --from-beginning --bootstrap-server", "consume t --group g -b"} {
		cmd := stelaCommand(t, c, line)
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(out.Close(), cmd.Run()); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		runScripts(t, c, []scriptStep{{line: "kafka-consumer-groups.sh --list --state", out: "GROUP +STATE\ng +Empty\n"}})
	}
	runScripts(t, c, []scriptStep{{line: "kafka-console-consumer.sh --topic t --group g --max-messages 1", out: "1\n"}})
}

func TestConsoleProducerEndsOnInterrupt(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runScripts(t, c, []scriptStep{{line: "kafka-topics.sh --create --topic t", out: "Created topic t.\n"}})
	cmd := stelaCommand(t, c, "kafka-console-producer.sh --topic t --bootstrap-server")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.WriteString(in, "1\n")
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	runScripts(t, c, []scriptStep{{line: "kafka-console-consumer.sh --topic t --from-beginning --max-messages 1", out: "1\n"}})
	if err := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()); err != nil {
		t.Errorf("after one interrupt, with the input still open: %v", err)
	}
}

func TestRecordWithoutKeyInCompactedTopic(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runScripts(t, c, []scriptStep{
		{line: "kafka-topics.sh --create --topic t --config cleanup.policy=compact", out: "Created topic t.\n"},
		{line: "kafka-console-producer.sh --topic t", stdin: "1\n", fails: "needs keys"},
	})
	if _, problems, _ := stela(t, "1\n", "produce", "t", "-b", c.Kafka(1)); !strings.Contains(problems, "needs keys") {
		t.Errorf("stela produce said %q", problems)
	}
}
