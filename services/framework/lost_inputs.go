package framework

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// searchReportPeriod is the time between the progress reports of a long search.
const searchReportPeriod = 2 * time.Second

// A lossCheck finds the streams that have decided on inputs which a restore or a recovery has lost. The writer of
// such an input may write it again, under another id, and it would then take effect twice.
//
// A watermark has the offset and the leader epoch of its last input, so the check is the one with which a Kafka
// consumer detects a truncation: the input is lost if its epoch now ends at or before its offset. The check reads the
// events and not the state, in which the watermark of a repeated input replaces the lost one.
type lossCheck struct {
	*env
	topics *topicView
	shared *sharedLog

	found atomic.Pointer[lostInputs] // nil unless the check has found any
}

type lostInputs struct {
	truncations []checkpoints.Truncation
	streams     []string // sorted
}

// run checks the service's topic, unless the log says that nothing is left to report in the cluster's present history.
func (c *lossCheck) run(ctx context.Context) {
	d := c.definition
	_, present := history.Cut(c.topics.clusterID)
	if present == history.Original || d.Topic == "" || len(d.Inputs) == 0 || c.shared.IsCleared(present.String()) {
		return
	}
	var byStream map[string][]checkpoints.Truncation
	if c.topics.retry(ctx, []string{d.Topic}, func() (err error) { byStream, err = c.search(ctx); return err }) != nil {
		return // The session has ended.
	}
	found := lostInputs{streams: slices.Sorted(maps.Keys(byStream))}
	for _, stream := range found.streams {
		for _, t := range byStream[stream] {
			c.logger.Warn("a stream has decided on an input that the log has lost", "service", d.Name, "stream", stream,
				"topic", t.Topic, "partition", t.Partition, "lostFromOffset", t.End)
			found.truncations = appendMissing(found.truncations, t)
		}
	}
	// The record comes before the report, because confirm-restore settles only what is recorded.
	loss := checkpoints.Loss{History: present.String(), Truncations: found.truncations}
	if c.shared.awaitPublished(ctx, []checkpoints.Entry{{Loss: &loss}}) == nil && len(found.streams) > 0 {
		c.found.Store(&found)
		c.logger.Warn("lost inputs may take effect twice", "service", d.Name, "detail", c.describe(&found))
	}
}

// search returns the truncations that have removed each stream's inputs, without the settled ones.
func (c *lossCheck) search(ctx context.Context) (map[string][]checkpoints.Truncation, error) {
	d := c.definition
	start, err := c.client.StartOffsets(ctx, d.Topic)
	if err != nil {
		return nil, err
	}
	// This comes before the ends of the epochs, so the present epoch's end is past all watermarks.
	end, err := c.client.EndOffsets(ctx, d.Topic)
	if err != nil {
		return nil, err
	}
	ends, err := newEpochEnds(ctx, c.client, d.Inputs)
	if err != nil {
		return nil, err
	}
	byStream, own := map[string][]checkpoints.Truncation{}, event.Source(d.StoredName())
	read, reported := 0, time.Now()
	err = c.client.Replay(ctx, client.ReplayRequest{From: start, To: end, Visit: func(r client.Record) error {
		if read++; time.Since(reported) >= searchReportPeriod {
			reported = time.Now()
			c.logger.Info("comparing the decisions with the restored inputs", "service", d.Name, "read", read, "total", end.Events()-start.Events())
		}
		// A decision that only starts a call or a timer has its watermarks in the record of that start.
		if source, _ := r.LastHeader(event.HeaderSource); string(source) != own && !outbox.IsInternal(&r) {
			return nil
		}
		text, _ := r.LastHeader("ce_" + watermarkAttribute)
		for _, w := range progress.ParseWatermarks(string(text)) {
			t, isLost, err := ends.truncationOf(ctx, &w)
			if err != nil {
				return err
			}
			if isLost && !c.shared.IsSettled(t) {
				byStream[string(r.Key)] = appendMissing(byStream[string(r.Key)], t)
			}
		}
		return nil
	}})
	return byStream, err
}

func appendMissing[T comparable](list []T, element T) []T {
	if slices.Contains(list, element) {
		return list
	}
	return append(list, element)
}

func (c *lossCheck) describe(found *lostInputs) string {
	return fmt.Sprintf("%d streams have decided on inputs that the log has lost: check the streams that the service's log names, and then run 'confirm-restore --topic %s'",
		len(found.streams), c.definition.Topic)
}

// addTo reports the streams until an operator has settled their loss.
func (c *lossCheck) addTo(status *Status) {
	if found := c.found.Load(); found != nil && !c.shared.IsSettled(found.truncations...) {
		status.LostInputStreams = len(found.streams)
		status.addDetail("%s", c.describe(found))
	}
}

// epochEnds asks the log once for the end of each leader epoch of the input partitions.
type epochEnds struct {
	log        *client.Client
	partitions map[string]checkpoints.Truncation // by their names in watermarks; without Epoch and End
	known      map[checkpoints.Truncation]int64  // by a key without End
}

func newEpochEnds(ctx context.Context, log *client.Client, topics []string) (*epochEnds, error) {
	ids, err := log.TopicIDs(ctx, topics...)
	if err != nil {
		return nil, err
	}
	e := &epochEnds{log: log, partitions: map[string]checkpoints.Truncation{}, known: map[checkpoints.Truncation]int64{}}
	for topic, id := range ids {
		end, err := log.EndOffsets(ctx, topic)
		if err != nil {
			return nil, err
		}
		for partition := range int32(len(end[topic])) {
			e.partitions[watermarkPartition(id, partition)] = checkpoints.Truncation{Topic: topic, Partition: partition}
		}
	}
	return e, nil
}

// truncationOf returns where the epoch of a watermark ends, and whether that is before its last input.
func (e *epochEnds) truncationOf(ctx context.Context, w *progress.Watermark) (t checkpoints.Truncation, isLost bool, err error) {
	t, isInput := e.partitions[w.Partition]
	epoch, offset := w.Last()
	if t.Epoch = epoch; !isInput {
		return t, false, nil
	}
	end, isKnown := e.known[t]
	if !isKnown {
		if end, err = e.log.EpochEnd(ctx, t.Topic, t.Partition, epoch); err != nil {
			return t, false, err
		}
		e.known[t] = end
	}
	t.End = end
	return t, end >= 0 && offset >= end, nil
}
