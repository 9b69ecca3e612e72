package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestDeadLetterTopicKeepsItsLetters(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create jobs")
	s.expect(0, "", "cluster config set log.retention.bytes=500 log.cleanup.policy=compact")
	s.expect(0, "", "queue create workers -t jobs --dead-letters dlq.jobs")
	s.expect(0, "", "topic export dlq.jobs", `"errors.deadletterqueue.group.enable":"true"`)
	s.expect(0, "", "topic describe dlq.jobs --all", "retention.bytes -1", "retention.ms -1", "cleanup.policy delete")
	for _, change := range []string{"-c cleanup.policy=compact", "-c eventstore.enable=true"} {
		s.expect(1, "", "topic alter dlq.jobs "+change, "dead letters")
	}
	s.expect(0, "", "topic alter dlq.jobs --delete-config cleanup.policy")
	s.expect(0, "", "topic describe dlq.jobs --all", "cleanup.policy delete")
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

func TestGivenUpMessagesStandOut(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create jobs -p 1")
	s.expect(0, "1\n", "produce jobs")
	s.expect(0, "", "queue create keeping -t jobs")
	s.expect(0, "", "queue create dropping -t jobs -c errors.deadletterqueue.topic.name=")
	s.expect(0, "", "queue receive keeping -n 1 --reject")
	s.expect(0, "", "queue receive dropping -n 1 --reject")
	s.await("queue list", "queue keeping has given up messages, which wait as dead letters (1)")
	s.expect(0, "", "queue list", "dropping jobs 0 0 0 - - 1", "queue dropping has given up messages (1)")
}

func TestPeekListsOnlyCommittedJobs(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	transact(t, s, "jobs")
	s.expect(0, "", "queue create careful -t jobs")
	s.expect(0, "", "queue create eager -t jobs -c share.isolation.level=read_uncommitted")
	if listed := s.expect(0, "", "queue peek careful", "committed", "plain"); strings.Contains(listed, "aborted") || strings.Contains(listed, "open") {
		t.Errorf("the queue lists jobs that are not committed:\n%s", listed)
	}
	s.expect(0, "", "queue peek careful --limit 1", "committed")
	s.expect(0, "", "queue peek eager", "aborted", "committed", "open", "plain")
}

func TestExistingTopicsNeedNoCreate(t *testing.T) {
	c := testcluster.Embedded(t, 1, func(c *server.Config) { c.Auth = server.AuthOptional })
	s := shellAt(t, c)
	s.expect(0, "", "user set app --new-password "+s.write("password", "secret"))
	s.expect(0, "", "topic create jobs")
	s.expect(0, "", "topic create ledger -c eventstore.enable=true")
	s.expect(0, "", "acl allow app write --topic jobs --topic ledger --topic new")
	app, err := client.New(client.Config{Brokers: []string{c.Kafka(1)}, HTTP: []string{c.HTTP(1)}, Security: client.Security{User: "app", Password: "secret"}})
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	create := func(topic client.Topic, succeeds bool) {
		t.Helper()
		if err := app.CreateTopics(t.Context(), topic); (err == nil) != succeeds {
			t.Errorf("%+v: %v", topic, err)
		}
	}
	create(client.JobTopic("jobs", 1, time.Hour), true)
	create(client.EventStoreTopic("ledger", 1), true)
	create(client.EventStoreTopic("jobs", 1), false)
	create(client.JobTopic("new", 1, time.Hour), false)
	s.expect(0, "", "acl allow app create --topic new")
	create(client.JobTopic("new", 1, time.Hour), true)
	s.expect(0, "", "topic describe new", "retention.ms 3600000")
}
