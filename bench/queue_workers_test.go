package bench

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

func fetched(partition int32, offsets ...int64) kgo.Fetches {
	p := kgo.FetchPartition{Partition: partition}
	for _, offset := range offsets {
		p.Records = append(p.Records, &kgo.Record{Offset: offset})
	}
	return kgo.Fetches{{Topics: []kgo.FetchTopic{{Partitions: []kgo.FetchPartition{p}}}}}
}

func TestDuplicateDoesNotHideLostMessage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var w workers
		w.accepted.add(fetched(0, 2, 0))
		w.accepted.add(fetched(1, 0))
		w.accepted.add(fetched(0, 2))
		if err := w.await(t.Context(), 4); err == nil || !strings.Contains(err.Error(), "only 3 of 4") {
			t.Errorf("with a lost message: %v", err)
		}
		w.accepted.add(fetched(0, 1))
		if err := w.await(t.Context(), 4); err != nil {
			t.Errorf("with all messages: %v", err)
		}
	})
}

func TestRejectedAcknowledgementFailsTheRun(t *testing.T) {
	var w workers
	rejected := errors.New("the lock has expired")
	w.fail(rejected)
	if err := w.confirm(t.Context()); !errors.Is(err, rejected) {
		t.Errorf("confirmed with %v", err)
	}
}

func TestLostLockWithoutMoveFailsTheRun(t *testing.T) {
	var w workers
	w.fail(kerr.InvalidRecordState)
	if err := w.awaitSettled(t.Context(), 0); !errors.Is(err, kerr.InvalidRecordState) {
		t.Errorf("settled with %v", err)
	}
}

func TestMovedLeaderDelaysTheEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		options, err := testcluster.NewVirtual(t, 1).ClientConfig().KafkaOptions()
		if err != nil {
			t.Fatal(err)
		}
		cl, err := kgo.NewClient(append(options, kgo.ShareGroup("t"), kgo.ConsumeTopics("t"))...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		ctx, w := t.Context(), workers{topic: "t", clients: []*kgo.Client{cl}}
		_, err = kadm.NewClient(cl).CreateTopic(ctx, 1, 1, nil, "t")
		if err = errors.Join(err, sleep.For(ctx, time.Minute), cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(), cl.PollFetches(ctx).Err()); err != nil {
			t.Fatal(err)
		}
		w.fail(kerr.NotLeaderForPartition)
		done := make(chan error, 1)
		go func() { done <- w.awaitSettled(ctx, 1) }() // It ends with the acknowledgement.
		if time.Sleep(time.Second); len(done) > 0 {
			t.Fatalf("ended before the acknowledgement: %v", <-done)
		}
		cl.MarkAcks(kgo.AckAccept)
		if err := <-done; err != nil {
			t.Errorf("after the acknowledgement: %v", err)
		}
	})
}
