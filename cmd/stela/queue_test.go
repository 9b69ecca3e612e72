package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
)

// A queueStep is one command of a test that runs several against one node.
type queueStep struct {
	line   string // without addresses, split at spaces
	stdin  string
	want   string // regular expression for a part of standard output followed by standard error
	status int
}

// runQueueSteps gives each command only the address that it needs.
func runQueueSteps(t *testing.T, c *testCluster, steps ...queueStep) {
	t.Helper()
	for _, step := range steps {
		if err := step.run(t, c); err != nil {
			t.Fatal(err)
		}
	}
}

func (s queueStep) run(t *testing.T, c *testCluster) error {
	t.Helper()
	address := "--brokers=" + c.Kafka(1)
	if strings.HasPrefix(s.line, "queue") {
		address = "--http=" + c.HTTP(1)
	} else if strings.HasPrefix(s.line, "kafka-") {
		address = "--bootstrap-server=" + c.Kafka(1)
	}
	out, problems, status := stela(t, s.stdin, append(strings.Fields(s.line), address)...)
	if status != s.status || status != 0 && strings.Count(problems, "\n") != 1 || !regexp.MustCompile("(?s)"+s.want).MatchString(out+problems) {
		return fmt.Errorf("%s: status %d, wanted %d and %q in\n%s%s", s.line, status, s.status, s.want, out, problems)
	}
	return nil
}

func startQueueNode(t *testing.T) *testCluster {
	t.Helper()
	c := newTestCluster(t, 1)
	c.StartAll()
	c.createTopic("mail", 1, nil)
	c.createTopic("news", 1, nil)
	return c
}

func TestQueueLife(t *testing.T) {
	c := startQueueNode(t)
	await := func(line, want string) {
		t.Helper()
		c.Eventually(want, func(context.Context) error { return queueStep{line: line, want: want}.run(t, c) })
	}
	runQueueSteps(t, c, []queueStep{
		{line: "queue list -o json", want: `^\[\]\n$`},
		{line: "produce mail -k : -H h=v", stdin: "k:a\nk:b\nk:c\n"},
		{line: "queue create q -t mail --dead-letters dlq.q --max-deliveries 2 --backoff 0", want: `q +created\n$`},
		{line: "queue list", want: `q +mail +3 +0 +0 +\S+s +0 +0\n$`},
		{line: "queue receive q -n 1 --release", want: `^a\n$`},
		{line: "queue receive q -n 1 --release -o json", want: `"key":"k","value":"a","headers":{"h":"v"},"deliveries":2}\n$`},
		{line: "queue receive q -n 1 --reject -f %o=%v", want: `^1=b$`},
		{line: "queue receive q -n all --exit", want: `^c\n`},
	}...)
	await("queue describe q", `backlog +0\n.*accepted +1\n.*failed +2\n.*dead letters +2 in dlq.q\n.*mail +0 +3 .*count.limit +2\n.*wait as dead letters \(2\)`)
	runQueueSteps(t, c, []queueStep{
		{line: "queue redrive q -n 1", want: `\n1 +0 +0 +0\n`},
		{line: "queue redrive q -o yaml", want: `returned: 1\n`},
		{line: "queue redrive q", want: `\n0 +0 +0 +0\n`},
		{line: "queue receive q -n 2", want: `^a\nb\n`},
		{line: "queue reset q --to 1h", want: `q +mail +\d{4}-`},
		{line: "queue list -o json", want: `"backlog": 3,`},
		{line: "topic delete dlq.q"},
		{line: "queue receive q -n 1 --reject"},
	}...)
	await("queue list", `warning: queue q cannot store dead letters \(1 waiting\): .*dlq.q does not exist`)
	runQueueSteps(t, c, []queueStep{
		{line: "queue alter q --unset dead-letters,max-deliveries,backoff,delays,hold-retention,share.isolation.level --lock 2m --order-by-key -t news --from end", want: `q +changed\n$`},
		{line: "queue describe q", want: `VALUE\nshare.key.order.enable +true\nshare.record.lock.duration.ms +120000\n`},
		{line: "queue describe q --all", want: `count.limit +5\n`},
		{line: "queue alter q --max-backoff 10m", want: `warning: share.retry.backoff.max.ms.* no effect`},
		{line: "queue receive q -n 1", status: 2, want: `has the topics mail, news; choose one with --topic`},
		{line: "queue reset q --to end", want: `q +mail +latest\nq +news +latest\n`},
		{line: "queue delete q other", status: 1, want: `q +deleted\n.*there is no queue "other"; 'stela queue list'`},
		{line: "queue list", want: `DEAD-LETTERS +FAILED\n$`},
	}...)
}

func TestQueueWrongInput(t *testing.T) {
	c := startQueueNode(t)
	runQueueSteps(t, c, queueStep{line: "queue create q -t mail"}, queueStep{line: "queue alter q --unset dead-letters,backoff,delays,hold-retention,share.isolation.level"})
	for status, cases := range map[int]map[string]string{
		1: {
			"queue create q -t mail":                       "already exists; change it with 'stela queue alter'",
			"queue create r -t none":                       "'stela topic create'",
			"queue create r -t mail -c a=b":                "Unknown group config name: a",
			"queue alter r --delays":                       "there is no queue r; create it",
			"queue alter q --unset typo":                   "has no config typo",
			"queue alter q -t mail --from end":             "--from would not apply",
			"queue receive q -n 1 -t news":                 "does not consume topic news",
			"queue redrive q":                              "no dead-letter topic.*--dead-letters",
			"group describe q":                             "q is a queue.*'stela queue",
			"group delete q":                               "q is a queue",
			"group seek q --to end -t mail":                "q is a queue",
			"consume mail -g q":                            "'stela queue receive'",
			"kafka-consumer-groups.sh --delete --group q":  "q is a queue",
			"kafka-consumer-groups.sh --list --type share": "'stela queue list'",
		},
		2: {
			"queue create r": "--topic is missing",
			"queue create r -t mail --from 2999-01-01": "in the future",
			"queue alter q":                                       "nothing to change",
			"queue alter q --from end":                            "'stela queue reset'",
			"queue alter q --backoff 10us":                        "whole milliseconds",
			"queue alter q --dead-letters=":                       "--unset dead-letters",
			"queue alter q --lock 5s --unset lock":                "both set and unset",
			"queue alter q --delays -c share.delays.enable=false": "both set share.delays.enable",
			"queue receive q --reject":                            "say how many with --count",
			"queue receive q -n 1 --reject --release":             "cannot be used together",
			"queue receive q":                                     "give --count .* 'stela queue peek'",
			"queue receive q --exit -o json":                      "give --count",
			"queue receive q -n 0":                                "a positive number, or all",
			"queue reset q":                                       "--to is missing",
			"queue redrive q -n -1":                               "use a positive number",
			"produce mail --deliver-at 10m":                       "not a future time.*--delay",
			"produce mail --delay 1s -H deliver-at=1":             "leave it out of --header",
		},
	} {
		for line, want := range cases {
			if err := (queueStep{line: line, want: want, status: status}).run(t, c); err != nil {
				t.Error(err)
			}
		}
	}
	runQueueSteps(t, c, []queueStep{
		{line: "group list", want: `COORDINATOR\nthere are also queues`},
		{line: "kafka-consumer-groups.sh --list", want: `^$`},
		{line: "kafka-consumer-groups.sh --describe --all-groups", want: `^$`},
		{line: "kafka-configs.sh --alter --group later --add-config share.delivery.count.limit=3", want: `^Completed updating config for group later.\n$`},
		{line: "kafka-configs.sh --describe --entity-type groups", want: `group later are:\n  share.delivery.count.limit=3 .*group q are:\n$`},
		{line: "kafka-configs.sh --alter --group later --delete-config share.delivery.count.limit"},
		{line: "kafka-configs.sh --describe --group later", want: `are:\n$`},
	}...)
	_, problems, status := stela(t, "", "queue", "describe", "a", "b", "--http", testport.Address(t), "--timeout", "100ms")
	if status != 1 || !strings.Contains(problems, "not tried: b") {
		t.Errorf("without a node: status %d, %s", status, problems)
	}
}

func TestProduceWithDelay(t *testing.T) {
	runQueueSteps(t, startQueueNode(t), []queueStep{
		{line: "queue create other -t news --delays"},
		{line: "produce mail --delay 1h", stdin: "lost\n", status: 1, want: `topic mail has none; create one`},
		{line: "queue create q -t mail --delays=false --hold-retention=false"},
		{line: "produce mail --delay 1h", stdin: "lost\n", status: 1, want: `'stela queue alter q --delays'`},
		{line: "queue alter q --delays"},
		{line: "produce mail --delay 1h", stdin: "later\n", want: `^$`},
		{line: "produce mail --deliver-at 2999-01-01", stdin: "lost\n", status: 1, want: `within the topic's retention.ms`},
		{line: "produce mail --delay 300d", stdin: "lost\n", status: 1, want: `separate topic`},
		{line: "produce mail", stdin: "now\n"},
		{line: "queue receive q -n all --exit", want: `^now\n`},
		{line: "queue list", want: `\nq +mail +1 +0 +1 `},
		{line: "queue create eager -t mail --delays=false"},
		{line: "produce mail --delay 1h", stdin: "later\n", want: `^warning: .* at once: eager\n$`},
	}...)
}

func TestTypedStartMovesADeletedQueue(t *testing.T) {
	c := startQueueNode(t)
	runQueueSteps(t, c, queueStep{line: "produce mail", stdin: "a\nb\nc\n"})
	for i, test := range []struct {
		lines   []string
		backlog int
	}{
		{[]string{"queue create @ -t mail --from end"}, 0},
		{[]string{"queue create @ -t mail --from start"}, 3},
		{[]string{"queue create @ -t mail -c share.auto.offset.reset=latest"}, 0},
		{[]string{"queue create @ -t news", "queue alter @ -t mail --from end"}, 0},
	} {
		run := func(line, want string) {
			t.Helper()
			step := queueStep{line: strings.ReplaceAll(line, "@", fmt.Sprint("q", i)), want: want}
			if err := step.run(t, c); err != nil {
				t.Error(err)
			}
		}
		run("queue create @ -t mail", "")
		run("queue receive @ -n 1", "^a\n$")
		run("queue delete @", "")
		for _, line := range test.lines {
			run(line, `(created|changed)\n$`) // No warning follows.
		}
		run("queue describe @", fmt.Sprintf(`backlog +%d\n`, test.backlog))
	}
}
