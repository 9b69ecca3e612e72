package bench

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/testkit/bubble"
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
