package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// drainQueue accepts the messages of a queue on the topic t, and returns how many there were.
func drainQueue(t *testing.T, s *Server, name string) int {
	t.Helper()
	topic := s.broker.View().TopicByName("t")
	messages, err := s.queues.Receive(t.Context(), &queue.Receive{Group: name, Topic: topic, Limit: 100, Bytes: 1 << 20, Wait: time.Second})
	acks := make([]queue.Acknowledgement, len(messages))
	for i := range messages {
		acks[i] = queue.Acknowledgement{Receipt: messages[i].Receipt, Outcome: delivery.Accept}
	}
	if err == nil {
		err = s.queues.Acknowledge(t.Context(), name, topic, acks)
	}
	if err != nil {
		t.Fatal(err)
	}
	return len(messages)
}

// The records that get the lost offsets are delivered, by a queue that had accepted the lost ones and by
// one that started after them. The record that survives stays accepted.
func TestRecoverMovesQueuesBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, older, pipes := vfs.NewMem(), vfs.NewMem(), network.NewPipes()
		s := open(t, onDisk(fs, pipes))
		if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		produce(t, s, "t", "first")
		closeNode(t, s)
		clone(t, fs, older, DefaultData)
		s = open(t, onDisk(fs, pipes))
		for i := range 10 {
			produce(t, s, "t", fmt.Sprint("lost", i))
		}
		queues := map[string]meta.Reset{"earliest": {Earliest: true}, "latest": {}}
		for name, from := range queues {
			if err := s.queues.Subscribe(t.Context(), queue.Caller{}, name, []*meta.Topic{s.broker.View().TopicByName("t")}, from); err != nil {
				t.Fatal(err)
			}
			drainQueue(t, s, name)
		}
		closeNode(t, s)
		clone(t, older, fs, DefaultData+"/log")
		if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true}); err != nil {
			t.Fatal(err)
		}
		s = open(t, onDisk(fs, pipes))
		for i := range 12 {
			produce(t, s, "t", fmt.Sprint("new", i))
		}
		for name := range queues {
			if got := drainQueue(t, s, name); got != 12 {
				t.Errorf("queue %s delivered %d of 12 new records", name, got)
			}
		}
		closeNode(t, s)
	})
}
