package framework

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// namedInStatus bounds the places of foreign records that a status names.
const namedInStatus = 3

// countForeignEvent counts a foreign record of a folded topic. If the topic is also an input, the
// service may have a use for the record, so countForeignInput decides.
func (c *Core) countForeignEvent(tx *state.Tx, r *client.Record) {
	if !slices.Contains(c.definition.Inputs, r.Topic) {
		tx.CountForeignEvent(positionOf(r))
	}
}

// countForeignInput counts an input if it is foreign and the service has no use for it.
func (c *Core) countForeignInput(r *client.Record, in event.StoredEvent) error {
	if !in.Foreign || c.definition.streamOf(in) != "" {
		return nil
	}
	tx := c.database.Begin()
	tx.CountForeignInput(positionOf(r))
	return tx.Commit()
}

// skippedEvents returns the foreign records of the service's own topic, by partition. Their writer has meant to change
// a stream, unless the service reads that topic as an input and has chosen to skip them.
func (d *Definition) skippedEvents(tx *state.Tx) []state.ForeignCount {
	return slices.DeleteFunc(tx.Foreign(), func(counted state.ForeignCount) bool {
		return counted.Newest.Topic != d.Topic || slices.Contains(d.Inputs, d.Topic)
	})
}

// addSkipped names the newest skipped event of each partition.
func (s *Status) addSkipped(skipped []state.ForeignCount) {
	var total int64
	var places []string
	for _, counted := range skipped {
		total += counted.Count
		places = append(places, fmt.Sprintf("partition %d offset %d", counted.Newest.Partition, counted.Newest.Offset))
	}
	if total > 0 {
		s.addDetail("%d foreign events in topic %s have had no effect, such as %s: send commands instead of appending to a service's topic",
			total, skipped[0].Newest.Topic, strings.Join(places[:min(len(places), namedInStatus)], " and "))
	}
}

// addSkippedMetrics exports positions instead of a count, so that an alert can name an event, and so that a state
// which is folded again raises no alert.
func (s *Service) addSkippedMetrics(m *web.Metrics) {
	_ = s.read(func(tx *state.Tx) error { // The status says why the state is unavailable.
		for _, counted := range s.definition.skippedEvents(tx) {
			at := counted.Newest
			m.AddOfPartition("stela_service_foreign_event_offset", "Offset of the newest foreign event that was skipped in a partition of the own topic.",
				at.Topic, at.Partition, at.Offset)
		}
		return nil
	})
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
