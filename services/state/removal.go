package state

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
)

// removalName is a file in the database's directory with the keys of a Removal. The next one replaces what a crash has left.
const removalName = "removal"

// A Removal names partitions of the only topic that a database folds.
type Removal struct {
	Partitions []int32
	// Of is the number of the topic's partitions.
	Of int32
	// StreamOf returns the stream that a row belongs to.
	StreamOf func(table string, key []string) (string, error)
}

// Remove makes the database one that has never folded some partitions, so that any release folds them from offset 0.
// The caller must not fold them meanwhile. The keys go in one step, also across a crash: a batch of them might not fit
// into memory, so they are written to a table that Pebble ingests. Call Compact to free their space.
func (d *Database) Remove(ctx context.Context, removal Removal) error {
	path := d.config.FS.PathJoin(d.path, removalName)
	file, err := d.config.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		table := sstable.NewWriter(objstorageprovider.NewFileWritable(file), sstable.WriterOptions{TableFormat: pebbleFormat.MinTableFormat()})
		// Pebble may compact the table as soon as it has it, and would keep the rows for the snapshot of the scan.
		err = errors.Join(d.listRemoved(ctx, &removal, table), table.Close(), d.retireSnapshot())
	}
	if err == nil {
		err = errors.Join(d.recent.commit(nil, func() error { return d.pebble.Ingest(ctx, []string{path}) }), d.retireSnapshot())
	}
	if err != nil {
		return fmt.Errorf("remove partitions %v from state database %s: %w", removal.Partitions, d.path, err)
	}
	return nil
}

func (d *Database) listRemoved(ctx context.Context, removal *Removal, table *sstable.Writer) error {
	tx := d.Begin()
	defer tx.Discard()
	for key, value := range tx.scan([]byte{0}, []byte{0xff}) {
		partition, err := removal.partitionOf(key)
		switch {
		case key[0] == spaceRejected:
			err = removal.hidePreview(table, key, value)
		case err == nil && slices.Contains(removal.Partitions, partition):
			err = table.Delete(key)
		}
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, context.Cause(ctx))
		}
	}
	return tx.Err()
}

// partitionOf returns the partition whose fold has written a key, or -1.
func (r *Removal) partitionOf(key []byte) (int32, error) {
	switch key[0] {
	case spaceFolded, spaceFolded - toUpper, spaceCausesComplete, spaceOldCauses, spaceForeignEvents:
		_, partition, err := parseCheckpointKey(key)
		return partition, err
	case spaceParked, spaceParked - toUpper:
		const position = 4 + 8
		return int32(binary.BigEndian.Uint32(key[len(key)-position:])), nil
	case spaceCause, spaceWatermark:
		stream, _, err := parsePart(key[1:])
		return client.PartitionOf(stream, r.Of), err
	case spaceDomain, spaceDomain - toUpper:
		parts, err := domainParts(key)
		if err != nil {
			return 0, err
		}
		table, _, _ := parsePart(key[1:]) // domainParts has checked it.
		stream, err := r.StreamOf(table, parts)
		return client.PartitionOf(stream, r.Of), err
	}
	return -1, nil
}

// hidePreview keeps a rejected response in the list but removes its data, since the database will not see its stream's erasure.
func (r *Removal) hidePreview(table *sstable.Writer, key, value []byte) error {
	var input RejectedInput
	if err := json.Unmarshal(value, &input); err != nil || input.Partition >= 0 || !slices.Contains(r.Partitions, client.PartitionOf(input.Key, r.Of)) {
		return err
	}
	input.Preview = ""
	value, err := json.Marshal(input)
	return errors.Join(err, table.Set(key, value))
}

// HasRejectedIn reports whether a rejected input of a partition is stored.
func (t *Tx) HasRejectedIn(topic string, partition int32) bool {
	prefix := checkpointKey(spaceRejected, topic, partition)
	for range t.scan(prefix, prefixEnd(prefix)) {
		return true
	}
	return false
}
