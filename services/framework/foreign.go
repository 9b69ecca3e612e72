package framework

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// countForeignEvent counts a foreign record of a folded topic. If the topic is also an input, the
// service may have a use for the record, so countForeignInput decides.
func (c *Core) countForeignEvent(tx *state.Tx, r *client.Record) {
	if !slices.Contains(c.definition.Inputs, r.Topic) {
		tx.CountForeignEvent(positionOf(r))
	}
}

// countForeignInput counts an input if it is foreign and the service has no use for it.
func (c *Core) countForeignInput(r *client.Record, in event.StoredEvent) error {
	if !in.Foreign || c.definition.Stream(in) != "" {
		return nil
	}
	tx := c.database.Begin()
	tx.CountForeignInput(positionOf(r))
	return tx.Commit()
}

// describeForeign returns the number of skipped foreign records, and a text that says where they
// are and which source was expected. It quotes no record, since the reader may lack access to them.
func (d *Definition) describeForeign(tx *state.Tx) (total int64, detail string) {
	var topics []state.ForeignCount
	for _, counted := range tx.Foreign() { // the partitions of a topic are adjacent
		total += counted.Count
		if last := len(topics) - 1; last >= 0 && topics[last].Newest.Topic == counted.Newest.Topic {
			topics[last].Count += counted.Count
			continue
		}
		topics = append(topics, counted)
	}
	var parts []string
	for _, topic := range topics {
		at := topic.Newest
		decoder, _ := d.decoder(at.Topic)
		parts = append(parts, fmt.Sprintf("%s: %d without the source %s, such as partition %d offset %d",
			at.Topic, topic.Count, event.Source(decoder.Writer), at.Partition, at.Offset))
	}
	return total, strings.Join(parts, "; ")
}
