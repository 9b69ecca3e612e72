package clustertest

import (
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/log/record"
)

// A worker declares its queue as soon as a restore has created the topic, and before the restore knows its progress.
func TestQueueWaitsForARestore(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		ctx := f.t.Context()
		_, err := f.admin.DeleteTopic(ctx, topic)
		f.check(err)
		_, err = f.admin.CreateTopic(ctx, 1, -1, map[string]*string{placed.SourceConfig: new("import 1")}, topic)
		f.check(err)
		time.Sleep(time.Second)
		_, err = f.queue.Declare(ctx, client.QueueConfig{Topics: []string{topic}})
		f.check(err)
		writer := placed.NewWriter(f.kafka)
		found, err := writer.Partitions(ctx, topic)
		f.check(err)
		for offset, value := range []byte("abcdef") {
			found[topic][0].Add(&placed.Record{Offset: int64(offset), Timestamp: time.Now().UnixMilli(), Value: []byte{value}})
		}
		f.check(writer.Flush(ctx, found[topic][0]))
		f.expect()

		progress := record.Progress{Cursor: 3, Waiting: []record.Waiting{{First: 1, Last: 1, Failures: 2}}, Cancelled: []record.Offset{4}}
		f.check(placed.SetProgress(ctx, f.kafka, "q", map[string]map[int32]record.Progress{topic: {0: progress}}))
		f.check(placed.Open(ctx, f.kafka, topic))
		f.declareAgain(time.Minute) // The state is loaded from its rows.
		positions, err := placed.QueuePositions(ctx, f.kafka, "q")
		if f.check(err); len(positions) != 1 || string(positions[0].Progress.Append(nil)) != string(progress.Append(nil)) {
			t.Errorf("the positions are %+v", positions)
		}
		f.expect("b", "d", "f")
	})
}
