package meta

import (
	"bytes"
	"errors"
	"testing"
)

func TestDeletedStoresAreRememberedFromTheirLevelOn(t *testing.T) {
	for level, remembers := range map[uint32]bool{uint32(RememberedStores) - 1: false, uint32(RememberedStores): true} {
		m := newMachine(t, nil)
		do(t, m, &RaiseLevel{Level: level})
		mustCreate(t, m,
			CreateTopic{Name: "jobs", Partitions: 1, ReplicationFactor: -1},
			CreateTopic{Name: "events", Partitions: 1, ReplicationFactor: -1, Configs: []Setting{{KeyEventStore, new("true")}}},
		)
		created := m.View().TopicByName("events").Created.UnixMilli()
		do(t, m, &DeleteTopics{Topics: []TopicRef{{Name: "jobs"}, {Name: "events"}}})

		var snapshot bytes.Buffer
		imported := newMachine(t, nil)
		if err := errors.Join(m.Export(&snapshot), imported.Import(&snapshot)); err != nil {
			t.Fatal(err)
		}
		for subject, want := range map[LetterSubject]bool{
			{Topic: "events", Failed: created}:     remembers,
			{Topic: "events", Failed: created - 1}: false, // An earlier topic had the name.
			{Topic: "events-2", Failed: created}:   false,
			{Topic: "jobs", Failed: created}:       false,
		} {
			if got := imported.View().DeletedStores().Had(subject); got != want {
				t.Errorf("at level %d, %+v belonged to a deleted event store: %v", level, subject, got)
			}
		}
	}
}
