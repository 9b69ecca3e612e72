package framework

import (
	"strconv"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// hasPassed reports whether a stream has read past an input, according to the log or to the
// watermarks that are not written yet.
func (c *Core) hasPassed(tx *state.Tx, draft *Draft, in *Input) bool {
	if in.partition == "" {
		return false
	}
	tag := c.tags[in.reaction()]
	return draft.watermarks.Cover(in.record, in.partition, tag) ||
		progress.ParseWatermarks(tx.Watermarks(draft.Stream, in.partition)).Cover(in.record, in.partition, tag)
}

// pass moves a draft's watermark past an input. The stream's earlier inputs of that partition must
// be decided on or parked.
func (c *Core) pass(draft *Draft, in *Input) {
	if in.partition != "" {
		draft.watermarks = draft.watermarks.With(c.ledger.Past(in.record, draft.Stream, in.partition, c.topicTags[in.Topic]))
	}
}

// Confirm tells the core that a draft stands: its events are in the log, or it has none and is based
// on the stream's newest version.
func (c *Core) Confirm(draft *Draft) {
	unwritten := draft.watermarks
	if len(draft.Events) > 0 {
		unwritten = nil
	}
	c.ledger.SetUnwritten(draft.Stream, draft.Expected, unwritten)
}

// storeWatermarks adds those of an event to its stream.
func storeWatermarks(tx *state.Tx, r *client.Record, stream string) {
	text, _ := r.LastHeader("ce_" + watermarkAttribute)
	progress.MergeWatermarks(string(text),
		func(partition string) string { return tx.Watermarks(stream, partition) },
		func(partition, text string) { tx.SetWatermarks(stream, partition, text) })
}

// watermarkPartition returns the name that an input partition has in watermarks.
func watermarkPartition(topicID string, partition int32) string {
	return shortHash(topicID, 8) + "." + strconv.Itoa(int(partition))
}
