package index

import "github.com/stela-db/stela/log/record"

// loadOwners loads the shards and the partitions that they own.
func (ix *Index) loadOwners() error {
	ix.owners.Clear()
	for shard := range ix.memtables.shards {
		ix.memtables.shards[shard].hasRows.Store(false)
	}
	err := ix.scanPrefix([]byte{kindApplied}, func(key, value []byte) error {
		if len(key) != 2 {
			return corrupt(key, value)
		}
		ix.addShard(record.Shard(key[1]))
		return nil
	})
	if err != nil {
		return err
	}
	return ix.scanPrefix([]byte{kindOwner}, func(key, _ []byte) error {
		shard, partition, err := parseOwnerKey(key)
		if err == nil {
			ix.claimOwner(shard, partition)
		}
		return err
	})
}

// ownerOf returns the shard that owns a partition, or false if the partition has no rows.
func (ix *Index) ownerOf(partition record.Partition) (record.Shard, bool) {
	owner, _ := ix.owners.Load(partition)
	shard, ok := owner.(record.Shard)
	return shard, ok
}

// memtablesOf returns the memtables with a partition's rows. For a partition without rows, those of
// any shard give the right answers.
func (ix *Index) memtablesOf(partition record.Partition) *shardMemtables {
	shard, _ := ix.ownerOf(partition)
	return &ix.memtables.shards[shard]
}

// claimOwner reports whether the shard already owned the partition, and records it as the owner.
func (ix *Index) claimOwner(shard record.Shard, partition record.Partition) bool {
	if owner, ok := ix.ownerOf(partition); ok && owner == shard {
		return true
	}
	ix.owners.Store(partition, shard)
	return false
}

// partitionsOf returns the partitions that a shard owns.
func (ix *Index) partitionsOf(shard record.Shard) (partitions []record.Partition) {
	for partition, owner := range ix.owners.Range {
		if owner == shard {
			partitions = append(partitions, partition.(record.Partition))
		}
	}
	return partitions
}

// addShard records that a shard has rows.
func (ix *Index) addShard(shard record.Shard) {
	if hasRows := &ix.memtables.shards[shard].hasRows; !hasRows.Load() {
		hasRows.Store(true)
	}
}

// knownShards returns the shards with rows, in order.
func (ix *Index) knownShards() (shards []record.Shard) {
	for shard := range ix.memtables.shards {
		if ix.memtables.shards[shard].hasRows.Load() {
			shards = append(shards, record.Shard(shard))
		}
	}
	return shards
}
