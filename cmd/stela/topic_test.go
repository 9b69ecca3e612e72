package main

import (
	"strings"
	"testing"
)

func TestShopTopicsAreOrdinaryUntilConverted(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	runSteps(t, c, []commandStep{
		{line: "topic create payment-events -c cleanup.policy=compact", out: []string{"payment-events"}},
		{line: "topic alter payment-events -p 3", out: []string{"changed"}},
		{line: "stream append payment-events k -d 1", fails: "it is compacted"},
		{line: "produce order-events -k :", stdin: "a:1\nb:2\na:3\n"},
		{line: "stream read order-events a", fails: "stela topic alter"},
		{line: "topic describe order-events --all -o json", out: []string{`"eventstore.enable": "false"`, `"retention.ms": "604800000"`}},
		{line: "stream append order-events a --expect 1 -d 4", fails: "stela topic alter"},
		{line: "topic alter order-events -c eventstore.enable=true", out: []string{"changed"}},
		{line: "stream append order-events a --expect 1 -d 4", out: []string{"2-2"}},
		{line: "topic describe order-events -o json", out: []string{`"eventstore.enable": "true"`, `"retention.ms": "-1"`}},
		{line: "produce shipping-events -k :", stdin: "a:\"sent\"\n"},
		{line: "topic create shipping-events -c eventstore.enable=true", fails: "exists"},
		{line: "stream read shipping-events a", fails: "not an event store"},
		{line: "topic alter shipping-events -c eventstore.enable=true", out: []string{"changed"}},
		{line: "stream read shipping-events a", out: []string{"sent"}},
		{line: "topic alter shipping-events -c retention.ms=1000", fails: "keeps all records"},
		{line: "topic alter shipping-events -c eventstore.enable=false", fails: "cannot be undone"},
		{line: "topic create inventory-events -c cleanup.policy=", out: []string{"inventory-events"}},
	})
}

func TestTopicConfigsWithoutEffectAreReported(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	for _, step := range []struct{ line, out, warning string }{
		{line: "topic create t -c flush.ms=1", warning: "flush.ms of topic t has no effect here. Every batch"},
		{line: "topic alter t --delete-config flush.ms -c retention.ms=5000"},
		{line: "topic alter t -c cleanup.policy=compact", warning: "retention.ms of topic t has no effect while cleanup.policy"},
		{line: "topic describe t", out: "5000 (has no effect while cleanup.policy does not include delete)"},
	} {
		out, problems, status := stela(t, "", append(strings.Fields(step.line), "-b", c.Kafka(1))...)
		if status != 0 || !strings.Contains(out, step.out) || !strings.Contains(problems, step.warning) || (problems == "") != (step.warning == "") {
			t.Errorf("%s: status %d\n%s%s", step.line, status, out, problems)
		}
	}
}

func TestScriptsReportConfigsWithoutEffect(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	for _, step := range []struct{ line, warning string }{
		{"kafka-topics.sh --create --topic t --config flush.ms=1", "flush.ms of topic t has no effect"},
		{"kafka-configs.sh --alter --topic t --delete-config flush.ms --add-config retention.ms=5000", ""},
		{"kafka-configs.sh --alter --topic t --add-config cleanup.policy=compact", "retention.ms of topic t has no effect"},
		{"kafka-configs.sh --alter --broker-defaults --add-config num.io.threads=8", "num.io.threads of all brokers has no effect"},
		{"kafka-configs.sh --alter --broker 1 --add-config num.network.threads=4", "num.network.threads of broker 1 has no effect"},
	} {
		_, problems, status := stela(t, "", append(strings.Fields(step.line), "--bootstrap-server", c.Kafka(1))...)
		if status != 0 || !strings.Contains(problems, step.warning) || (problems == "") != (step.warning == "") {
			t.Errorf("%s: status %d, %q", step.line, status, problems)
		}
	}
}
