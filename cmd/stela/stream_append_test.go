package main

import (
	"strings"
	"testing"
)

func TestAppendConvertsNoTopicWithRecords(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	s.expect(0, "", "topic create clicks trimmed unused -p 6")
	s.expect(0, "1\n", "produce clicks --key ada")
	s.expect(0, "1\n", "produce trimmed")
	s.expect(0, "", "topic trim trimmed --before end --yes")
	for node := 1; node <= 3; node++ {
		for _, topic := range []string{"clicks", "trimmed"} {
			s.expect(1, "1", "stream append "+topic+" bob --http "+c.HTTP(node), "'stela topic alter "+topic+" -c eventstore.enable=true'")
		}
	}
	// The clients' handle reads before it appends, so the node's response to a read must have the advice too.
	s.expect(1, "", "stream read clicks bob", "'stela topic alter clicks -c eventstore.enable=true'")
	s.expect(0, "", "topic alter clicks -c retention.ms=86400000")
	s.expect(0, "1", "stream append unused bob", "0-0")
}

func TestAppendWithAnIDTakesEffectOnce(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	s := shellAt(t, c.Cluster)
	const pay, commit = "stream append t k --id pay --type paid", "stream commit t"
	const transfer = `{"events":[{"partitionkey":"k","id":"out","type":"x","data":5},{"partitionkey":"l","id":"in","type":"x"}]}`
	s.expect(0, "", "topic create t -p 1 -c eventstore.enable=true")
	s.expect(0, "5", pay, "0-0 0 0 true")
	s.expect(0, transfer, commit, "k 1 3 true")
	for range 2 { // The second round is beyond the events that the leader compares.
		s.expect(0, "5", pay, "0-0 0 0 false")
		s.expect(1, "6", pay, `version 0 of stream "k" has the id "pay"`)
		s.expect(0, transfer, commit, "k 1 3 false")
		s.expect(1, strings.Replace(transfer, "5", "6", 1), commit, `version 1 of stream "k" has the id "out"`)
		s.expect(0, strings.Repeat("1\n", 100), "stream append t k")
		s.expect(0, strings.Repeat("1\n", 100), "stream append t l")
	}
	s.expect(0, "5", pay+" --expect 201", "0-0 0 0 false")
	s.expect(0, "", "stream truncate t k --before end --yes")
	s.expect(0, "5", pay, "0-0 0 0 false")
}
