package meta

import (
	"strings"
	"testing"
)

func TestTopicsDemandingFollowChanges(t *testing.T) {
	m := newMachine(t, nil)
	raiseLevel(t, m)
	for _, name := range []string{"a", "b", "c"} {
		mustCreate(t, m, CreateTopic{Name: name, Partitions: 2, ReplicationFactor: -1})
	}
	demand := func(topic, replicas string) {
		change := ChangeConfigs{Resource: Resource{ResourceTopic, topic}, Changes: []ConfigChange{{"min.insync.replicas", ConfigSet, &replicas}}}
		if err := do(t, m, &IncrementalAlterConfigs{Resources: []ChangeConfigs{change}}).(*AlterConfigsResult).Resources[0].Err; err != nil {
			t.Fatal(err)
		}
	}
	expect := func(nodes int, want string) {
		t.Helper()
		if got := strings.Join(m.View().TopicsDemanding(nodes), ""); got != want {
			t.Errorf("with %d nodes, the topics are %q, want %q", nodes, got, want)
		}
	}
	demand("a", "4")
	demand("b", "3")
	expect(2, "ab")
	expect(3, "a")
	expect(4, "")
	demand("a", "1")
	expect(1, "b")
	do(t, m, &DeleteTopics{Topics: []TopicRef{{Name: "b"}}})
	expect(1, "")
}
