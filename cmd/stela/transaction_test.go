package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestReadToMarker: the last offset of a topic may be a transaction's marker, which is no record to print or to wait for.
func TestReadToMarker(t *testing.T) {
	c := newTestCluster(t, 1)
	c.startAll()
	mustStela(t, "", "topic", "create", "t", "-p", "1", "-b", c.kafka(1))
	producer := c.client(kgo.TransactionalID("writer"))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("a")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	// The marker has been written once the record can be read as committed.
	runScripts(t, c, []scriptStep{{line: "kafka-console-consumer.sh --topic t --from-beginning --isolation-level read_committed --max-messages 1", out: "a\n"}})
	for _, line := range []string{"consume t --from-beginning --exit", "consume t --tail 5 --exit", "consume t --group g --exit", "replay t"} {
		if out := mustStela(t, "", append(strings.Fields(line), "-b", c.kafka(1))...); out != "a\n" {
			t.Errorf("stela %s printed %q, want only the record", line, out)
		}
	}
	runScripts(t, c, []scriptStep{{line: "kafka-consumer-groups.sh --describe --group g", out: `\nGROUP .*\ng +t +0 +2 +2 +0 .*\n`}})
}
