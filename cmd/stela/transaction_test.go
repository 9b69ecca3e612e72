package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// openTransaction creates topic t and writes a value to it, in a transaction of the id "writer".
func openTransaction(t *testing.T, c *testCluster, value string) *kgo.Client {
	t.Helper()
	mustStela(t, "", "topic", "create", "t", "-p", "1", "-b", c.Kafka(1))
	producer := c.client(kgo.TransactionalID("writer"), kgo.TransactionTimeout(15*time.Minute))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return producer
}

// TestForceTerminateTransaction: consumers get past the transaction, and its producer cannot commit it any more. The
// script asks for a timeout of 1 s, since the cluster may no longer allow that of the producer.
func TestForceTerminateTransaction(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	producer := openTransaction(t, c, "aborted")
	runScripts(t, c, []scriptStep{
		{line: "kafka-console-producer.sh --topic t", stdin: "later\n"},
		{line: "kafka-transactions.sh forceTerminateTransaction", fails: "--transactional-id is missing"},
		{line: "kafka-transactions.sh forceTerminateTransaction --transactional-id nobody", fails: "TRANSACTIONAL_ID_NOT_FOUND"},
		{line: "kafka-transactions.sh list", out: `TransactionalId\t.*\nwriter .*\tOngoing +\t\n`},
		{line: "kafka-transactions.sh forceTerminateTransaction --transactionalId writer"},
		{line: "kafka-transactions.sh describe --transactional-id writer", out: `CoordinatorId\t.*\n.*\tEmpty +\t1000 +\tNone +\tNone +\t.*\n`},
		{line: "kafka-console-consumer.sh --topic t --from-beginning --isolation-level read_committed --max-messages 1", out: "later\n"},
	})
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("commit: got %v, want %v", err, kerr.ProducerFenced)
	}
}

// TestReadToMarker: the last offset of a topic may be a transaction's marker, which is no record to print or to wait for.
func TestReadToMarker(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	producer := openTransaction(t, c, "a")
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	// The marker has been written once the record can be read as committed.
	runScripts(t, c, []scriptStep{{line: "kafka-console-consumer.sh --topic t --from-beginning --isolation-level read_committed --max-messages 1", out: "a\n"}})
	for _, line := range []string{"consume t --from-beginning --exit", "consume t --tail 5 --exit", "consume t --group g --exit", "replay t"} {
		if out := mustStela(t, "", append(strings.Fields(line), "-b", c.Kafka(1))...); out != "a\n" {
			t.Errorf("stela %s printed %q, want only the record", line, out)
		}
	}
	runScripts(t, c, []scriptStep{{line: "kafka-consumer-groups.sh --describe --group g", out: `\nGROUP .*\ng +t +0 +2 +2 +0 .*\n`}})
}
