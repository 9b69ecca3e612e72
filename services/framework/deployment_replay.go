package framework

import (
	"cmp"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/survey"
	"github.com/stela-db/stela/services/state"
)

// replayPartition implements survey.Component.Replay. It neither decides nor calls.
func replayPartition(d Definition, partition survey.Partition, visitParked func(*client.Record)) error {
	decoder, _ := d.decoder(partition.Topic)
	d.Partitioned = nil
	core := &Core{definition: d, database: partition.Database, decoders: map[string]event.Decoder{partition.Topic: decoder}}
	core.openParking()
	if _, err := core.lot.DropUnread(partition.Dropped); err != nil {
		return err
	}
	var batch []client.Record
	err := partition.Read(func(r *client.Record) error {
		if batch = append(batch, *r); len(batch) < maxFoldRecords {
			return nil
		}
		defer func() { batch = batch[:0] }()
		return core.Fold(batch)
	})
	if err = cmp.Or(err, core.Fold(batch)); err != nil {
		return err
	}
	tx := core.database.Begin()
	defer tx.Discard()
	for stream := range tx.ParkedStreams(state.ParkedEvents) {
		for p := range tx.Parked(state.ParkedEvents, stream) {
			visitParked(new(p.Record()))
			break
		}
	}
	return tx.Err()
}
