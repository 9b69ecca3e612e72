package clustertest

import (
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func (f *erasing) deleteTopic() {
	f.t.Helper()
	f.letters()
	_, err := f.admin.DeleteTopic(f.t.Context(), topic)
	f.check(err)
	time.Sleep(time.Second)
}

// createAgain creates a topic of jobs under the name of the deleted one, and adds it to the queue.
func (f *erasing) createAgain() {
	f.t.Helper()
	_, err := f.admin.CreateTopic(f.t.Context(), 1, -1, nil, topic)
	f.check(err)
	_, err = f.queue.Declare(f.t.Context(), client.QueueConfig{Topics: []string{topic}})
	f.check(err)
	f.producer, err = f.client.Producer(client.ProducerConfig{}) // The old one remembers the ID of the deleted topic.
	f.check(err)
	f.t.Cleanup(f.producer.Close)
}

// eraseElsewhere erases a stream in another event store, which stands for an import of the deleted one.
func (f *erasing) eraseElsewhere() client.Erasure {
	f.t.Helper()
	f.check(f.client.CreateTopics(f.t.Context(), client.EventStoreTopic("imported", 1)))
	stream := f.client.Stream("imported", "a")
	_, err := stream.Append(f.t.Context(), client.ExpectAny, client.Event{ID: "1", Type: "joined", Source: "/test"})
	f.check(err)
	_, err = stream.Erase(f.t.Context(), client.ExpectAny, client.End)
	f.check(err)
	f.check(stream.AwaitErasure(f.t.Context(), nil))
	status, err := stream.Erasure(f.t.Context())
	f.check(err)
	return status
}

func TestErasureRedactsTheLettersAboutADeletedEventStore(t *testing.T) {
	withErasures(t, 3, nil, func(f *erasing) {
		f.fail("ada@example 1") // This letter gets a copy.
		f.letters()
		f.convert()
		f.fail("ada@example 2")
		f.deleteTopic()
		f.StopAll()
		f.StartAll()
		f.wantOnDisks("550 ada@", true)
		if status := f.eraseElsewhere(); status.Copies != nil {
			f.t.Errorf("the erasure names %v", status.Copies)
		}
		f.wantOnDisks("ada@", false)
		f.wantLetters("/(erased)", "/(erased)")
	})
}

func TestErasureTellsTopicsOfOneNameApart(t *testing.T) {
	withErasures(t, 1, nil, func(f *erasing) {
		f.fail("earlier job")
		f.deleteTopic()
		f.createAgain()
		f.convert()
		f.fail("ada@example")
		f.deleteTopic()
		f.createAgain()
		f.fail("later job")
		f.deleteTopic()
		f.createAgain()
		f.convert()
		f.fail("bob@example")
		f.letters()
		f.eraseElsewhere()
		f.wantOnDisks("ada@", false)
		f.wantLetters("earlier job/550 earlier job", "/(erased)", "later job/550 later job", "/550 bob@example")
	})
}

func TestErasureNamesTheCopiesOfADeletedEventStore(t *testing.T) {
	withErasures(t, 1, []string{"errors.deadletterqueue.copy.erasable.enable=true"}, func(f *erasing) {
		f.convert()
		f.fail("ada@example")
		f.deleteTopic()
		if got := f.eraseElsewhere().Copies; len(got) != 1 || got[0] != (client.KeptCopies{Queue: "q", Topic: deadTopic}) {
			f.t.Errorf("the erasure names %v", got)
		}
		f.wantOnDisks("550 ada@", false)
		f.wantLetters("ada@example/(erased)")
	})
}
