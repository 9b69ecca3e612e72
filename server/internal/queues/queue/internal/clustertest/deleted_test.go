package clustertest

import (
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

// declareAgain deletes the queue, and declares it after a pause, as a worker does when it starts.
func (f *fixture) declareAgain(pause time.Duration) {
	f.t.Helper()
	f.check(f.queue.Delete(f.t.Context()))
	time.Sleep(pause)
	_, err := f.queue.Declare(f.t.Context(), client.QueueConfig{Topics: []string{topic}, From: "earliest", DeadLetters: deadTopic})
	f.check(err)
}

func TestDeletedQueueContinues(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		f.send("a", "b", "c")
		receipts := f.expect("a", "b", "c")
		f.acknowledge(client.Outcomes{Accept: receipts[1:]})
		f.declareAgain(0)
		f.expect()

		// The state leaves the memory meanwhile, and the lock on the first job ends.
		f.send("d")
		f.declareAgain(2 * lockLength)
		time.Sleep(10 * time.Second)
		f.acknowledge(client.Outcomes{Accept: f.expect("a", "d")})
		if got := f.status(); got.Backlog != 0 || got.Accepted != 4 {
			t.Errorf("%+v", got.QueueCounts)
		}
	})
}

func TestDeletedQueueKeepsItsRedrives(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.send("a")
		f.acknowledge(client.Outcomes{Reject: f.expect("a")})
		f.letters()
		_, err := f.queue.Redrive(f.t.Context(), 10)
		f.check(err)
		f.acknowledge(client.Outcomes{Accept: f.expect("a")})
		f.declareAgain(time.Minute)
		if got := f.status(); got.DeadLetters != 0 {
			t.Errorf("%d letters wait", got.DeadLetters)
		}
		_, err = f.queue.Redrive(f.t.Context(), 10)
		f.check(err)
		f.expect()
	})
}

func TestDeletedQueueStoresItsLettersLater(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		_, err := f.admin.DeleteTopic(f.t.Context(), deadTopic)
		f.check(err)
		f.send("a")
		f.acknowledge(client.Outcomes{Reject: f.expect("a")})
		f.declareAgain(time.Minute)
		if letters := f.letters(); len(letters) != 1 {
			t.Errorf("%d letters", len(letters))
		}
		f.expect()
	})
}
