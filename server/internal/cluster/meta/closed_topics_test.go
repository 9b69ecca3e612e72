package meta

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

func closedTopic(name string, configs ...Setting) CreateTopic {
	return CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1, Configs: append(configs, Setting{KeyCopySource, new("old")})}
}

func opening(name string) *IncrementalAlterConfigs {
	return &IncrementalAlterConfigs{Resources: []ChangeConfigs{{Resource{ResourceTopic, name}, []ConfigChange{{Name: KeyCopySource, Operation: ConfigDelete}}}}}
}

func TestCreatorSurvivesChangesAndSnapshots(t *testing.T) {
	m := newMachine(t, nil)
	do(t, m, &RaiseLevel{Level: NewestLevel})
	do(t, m, &CreateTopics{Creator: "User:alice", Topics: []CreateTopic{
		closedTopic("plain"), closedTopic("marked", Setting{KeyMinInsyncReplicas, new("3")}), closedTopic("grown"),
		closedTopic("replaced"), closedTopic("opened"),
		{Name: "ordinary", Partitions: 1, ReplicationFactor: -1},
	}})
	do(t, m, &CreatePartitions{Topics: []AddPartitions{{Name: "grown", Count: 3}}})
	do(t, m, &AlterConfigs{Resources: []ReplaceConfigs{{Resource{ResourceTopic, "replaced"}, []Setting{{KeyRetentionMs, new("5")}}}}})
	do(t, m, opening("opened"))
	var snapshot bytes.Buffer
	restored := New(Config{Nodes: 3})
	if err := errors.Join(m.Export(&snapshot), restored.Import(&snapshot)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]access.Principal{
		"plain": "User:alice", "marked": "User:alice", "grown": "User:alice", "replaced": "User:alice", "opened": "User:alice", "ordinary": "",
	} {
		if got := restored.View().TopicByName(name); got.Creator != want || (got.Marks != 0) != (name == "marked") {
			t.Errorf("topic %s has the creator %q and the marks %d", name, got.Creator, got.Marks)
		}
	}
}

func TestOpeningAndDeletingACopyExcludeEachOther(t *testing.T) {
	m := newMachine(t, nil)
	mustCreate(t, m, closedTopic("opened"), closedTopic("deleted"))
	late := opening("deleted")
	late.TopicIDs = map[string]record.TopicID{"deleted": m.View().TopicByName("deleted").ID}

	do(t, m, opening("opened"))
	deleted := do(t, m, &DeleteTopics{Topics: []TopicRef{{Name: "opened"}, {Name: "deleted"}}, OnlyClosed: true}).(*DeleteTopicsResult).Topics
	if !errors.Is(deleted[0].Err, ErrPolicyViolation) || deleted[1].Err != nil || m.View().TopicByName("opened") == nil {
		t.Errorf("deleting an open and a closed topic: %+v", deleted)
	}
	mustCreate(t, m, closedTopic("deleted"))
	if err := do(t, m, late).(*AlterConfigsResult).Resources[0].Err; !errors.Is(err, ErrPolicyViolation) || !m.View().TopicByName("deleted").Options.Closed {
		t.Errorf("opening a topic that was created again: %v", err)
	}
}
