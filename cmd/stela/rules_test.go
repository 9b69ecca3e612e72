package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	deadLetterTopicConfig = "errors.deadletterqueue.topic.name"
	copyRecordConfig      = "errors.deadletterqueue.copy.record.enable"
)

// A ruleChange is a change that every interface can ask for. Its name is that of the topic or queue.
type ruleChange struct {
	queue      bool
	name, user string
	partitions int
	set, unset string // one config
}

// serverRules are the rules that protect data. In each row, @ is the name of a topic with one record.
var serverRules = []struct {
	name     string
	setup    string // commands, separated by semicolons
	change   ruleChange
	rejects  string // a part of the error, or "" if the change succeeds
	override string // commands after which it succeeds
	shows    string // in the configs afterwards
}{
	{
		name: "ordered backlog", setup: "queue create @ -t @ --order-by-key", change: ruleChange{partitions: 2},
		rejects: `break the order of the messages in queue "@"`, override: "queue alter @ --order-by-key=false",
	},
	{
		name: "ordered retry", setup: "queue create @ -t @ --order-by-key --backoff 5m; queue receive @ -n 1 --release", change: ruleChange{partitions: 2},
		rejects: "break the order", override: "queue cancel @ @/0/0",
	},
	{
		name: "queue of another user", setup: "queue create @ -t @ --order-by-key; acl allow ops alter --topic @", change: ruleChange{partitions: 2, user: "ops"},
		rejects: `messages in queue "@";`, override: "queue receive @ -n 1",
	},
	{name: "backlog in another topic", setup: "topic create @b -p 1; queue create @ -t @,@b --order-by-key", change: ruleChange{name: "@b", partitions: 2}},
	{name: "partitions of an event store", setup: "topic alter @ -c eventstore.enable=true", change: ruleChange{partitions: 2}, rejects: "is an event store"},
	{name: "letters stay", change: ruleChange{set: "errors.deadletterqueue.group.enable=true"}, shows: " retention.ms -1"},
	{name: "letters of any size stay", setup: "queue create @ -t @", change: ruleChange{name: "dlq.@", unset: "retention.bytes"}, shows: " retention.bytes -1"},
	{name: "letters expire on request", setup: "queue create @ -t @", change: ruleChange{name: "dlq.@", set: "retention.ms=5"}, shows: " retention.ms 5"},
	{
		name: "compacted letters", setup: "queue create @ -t @", change: ruleChange{name: "dlq.@", set: "cleanup.policy=compact"},
		rejects: "dead letters", override: "queue alter @ --unset dead-letters",
	},
	{
		name: "letters lose their config", setup: "queue create @ -t @", change: ruleChange{name: "dlq.@", unset: "errors.deadletterqueue.group.enable"},
		rejects: "may expire", override: "topic alter dlq.@ -c errors.deadletterqueue.group.enable=false",
	},
	{
		name: "copies stay off", setup: "queue create @ -t @; queue alter @ -c " + copyRecordConfig + "=false",
		change: ruleChange{queue: true, set: "errors.deadletterqueue.topic.name=dlq.@"}, shows: copyRecordConfig + " false",
	},
	{
		name: "copies stay unset", setup: "queue create @ -t @; queue alter @ --unset " + copyRecordConfig,
		change: ruleChange{queue: true, set: "errors.deadletterqueue.topic.name=dlq.@"}, shows: copyRecordConfig + " false",
	},
	{
		name: "removal of the dead-letter topic", setup: "queue create @ -t @; acl allow ops read alter-configs --group @",
		change:  ruleChange{queue: true, user: "ops", unset: "errors.deadletterqueue.topic.name"},
		rejects: "may not Read", override: "acl allow ops read --topic @ --topic dlq.@",
	},
	{
		name: "removal of copies", setup: "queue create @ -t @; acl allow ops read alter-configs --group @",
		change:  ruleChange{queue: true, user: "ops", unset: copyRecordConfig},
		rejects: "may not Read", override: "acl allow ops read --topic @",
	},
	{
		name: "age below the local one", setup: "topic alter @ -c remote.storage.enable=true -c local.retention.ms=86400000",
		change: ruleChange{set: "retention.ms=365"}, rejects: "retention.ms=365 is less than", override: "topic alter @ -c local.retention.ms=365",
	},
	{
		name: "default size below the local one", setup: "topic alter @ -c remote.storage.enable=true -c local.retention.bytes=2000000 -c retention.bytes=-1",
		change: ruleChange{unset: "retention.bytes"}, rejects: "is less than", override: "topic alter @ --delete-config local.retention.bytes",
	},
	{
		name: "tiering with a short retention", setup: "topic alter @ -c local.retention.ms=999999999999",
		change: ruleChange{set: "remote.storage.enable=true"}, rejects: "is less than", override: "topic alter @ -c retention.ms=-1",
	},
}

func TestRulesHoldInEveryInterface(t *testing.T) {
	tier := t.TempDir()
	c := testcluster.Embedded(t, 1, func(c *server.Config) {
		c.Auth, c.Tier.Location, c.BrokerConfigs = server.AuthOptional, tier, map[string]string{"log.retention.bytes": "1000000"}
	})
	admin := shellAt(t, c)
	admin.expect(0, "", "user set ops --new-password "+admin.write("password", "secret"))
	for via, request := range map[string]func(ruleChange, *testing.T, *testcluster.Cluster) error{
		"kafka": ruleChange.overKafka, "http": ruleChange.overHTTP, "command": ruleChange.asCommand,
	} {
		for i, rule := range serverRules {
			t.Run(via+"/"+rule.name, func(t *testing.T) {
				s, fill, change := shellAt(t, c), strings.NewReplacer("@", via+strconv.Itoa(i)).Replace, rule.change
				runAll := func(commands string) {
					for line := range strings.FieldsFuncSeq(fill(commands), func(r rune) bool { return r == ';' }) {
						s.expect(0, "k:1\n", line)
					}
				}
				runAll("topic create @ -p 1; produce @ -k :;" + rule.setup)
				change.name, change.set = fill(cmp.Or(change.name, "@")), fill(change.set)
				if rule.rejects != "" {
					if err := request(change, t, c); err == nil || !strings.Contains(err.Error(), fill(rule.rejects)) {
						t.Fatalf("got %v, want %q", err, rule.rejects)
					}
					if runAll(rule.override); rule.override == "" {
						return
					}
				}
				if err := request(change, t, c); err != nil {
					t.Fatal(err)
				}
				s.expect(0, "", change.kind()+" describe --all "+change.name, rule.shows)
			})
		}
	}
}

func (r ruleChange) kind() string {
	if r.queue {
		return "queue"
	}
	return "topic"
}

func (r ruleChange) overKafka(t *testing.T, c *testcluster.Cluster) error {
	config := client.Config{Brokers: []string{c.Kafka(1)}}
	if r.user != "" {
		config.Security = client.Security{User: r.user, Password: "secret"}
	}
	options, err := config.KafkaOptions()
	if err != nil {
		return err
	}
	cl, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer cl.Close()
	if r.partitions > 0 {
		outcomes, err := command.AddPartitions(t.Context(), kadm.NewClient(cl), r.partitions, []string{r.name})
		return cmp.Or(err, outcomes[r.name])
	}
	kind := kmsg.ConfigResourceTypeTopic
	if r.queue {
		kind = kmsg.ConfigResourceTypeGroupConfig
	}
	set, _ := cli.ParseAssignments(strings.Fields(r.set))
	outcomes, err := command.AlterConfigs(t.Context(), cl, kind, []string{r.name}, set, strings.Fields(r.unset))
	return cmp.Or(err, outcomes[r.name])
}

func (r ruleChange) overHTTP(t *testing.T, c *testcluster.Cluster) error {
	method, body := http.MethodPatch, map[string]any{}
	if r.queue {
		method = http.MethodPut
	}
	switch name, value, _ := strings.Cut(r.set, "="); {
	case r.partitions > 0:
		body["partitions"] = r.partitions
	case r.unset != "":
		body["configs"] = map[string]any{r.unset: nil}
	case name == deadLetterTopicConfig:
		body["deadLetters"] = value
	default:
		body["configs"] = map[string]any{name: value}
	}
	text, _ := json.Marshal(body)
	request, _ := http.NewRequestWithContext(t.Context(), method, fmt.Sprintf("http://%s/v1/%ss/%s", c.HTTP(1), r.kind(), r.name), bytes.NewReader(text))
	if request.Close = true; r.user != "" {
		request.SetBasicAuth(r.user, "secret")
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, err = io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return errors.New(strings.ReplaceAll(string(text), `\"`, `"`))
	}
	return err
}

func (r ruleChange) asCommand(t *testing.T, c *testcluster.Cluster) error {
	s, line := shellAt(t, c), r.kind()+" alter "+r.name
	switch name, value, _ := strings.Cut(r.set, "="); {
	case r.partitions > 0:
		line += fmt.Sprint(" --partitions ", r.partitions)
	case r.unset != "" && r.queue:
		line += " --unset " + r.unset
	case r.unset != "":
		line += " --delete-config " + r.unset
	case name == deadLetterTopicConfig:
		line += " --dead-letters " + value
	default:
		line += " -c " + r.set
	}
	if r.user != "" {
		line += " --user " + r.user + " --password-file " + s.write("password", "secret")
	}
	if output, status := s.run("", line); status != 0 {
		return errors.New(output)
	}
	return nil
}
