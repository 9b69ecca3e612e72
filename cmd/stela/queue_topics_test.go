package main

import (
	"testing"

	"github.com/stela-db/stela/internal/testkit/testcluster"
)

func TestDeadLetterTopicKeepsItsLetters(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create jobs")
	s.expect(0, "", "cluster config set log.retention.bytes=500 log.cleanup.policy=compact")
	s.expect(0, "", "queue create workers -t jobs --dead-letters dlq.jobs")
	s.expect(0, "", "topic export dlq.jobs", `"retention.bytes":"-1"`, `"cleanup.policy":"delete"`)
	for _, change := range []string{"-c cleanup.policy=compact", "--delete-config cleanup.policy", "-c eventstore.enable=true"} {
		s.expect(1, "", "topic alter dlq.jobs "+change, "dead letters")
	}
	s.expect(1, "1\n", "stream append dlq.jobs k", "dead letters")
	s.expect(0, "", "topic alter dlq.jobs -c retention.ms=86400000")
}

func TestNewPartitionsWaitForAnOrderedQueue(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create jobs -p 1")
	s.expect(0, "", "queue create workers -t jobs --order-by-key")
	s.expect(0, "k:1\n", "produce jobs -k :")
	s.expect(1, "", "topic alter jobs -p 2", "break the order")
	s.expect(0, "", "queue receive workers -n 1")
	s.expect(0, "", "topic alter jobs -p 2")
}
