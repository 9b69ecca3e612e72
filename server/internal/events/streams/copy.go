package streams

import "github.com/stela-db/stela/log/record"

// checkCopied decides about the records of one key in a copy; see record.Batch.Copy.
func (sq *Sequencer) checkCopied(p record.Partition, batch *Batch, group *streamGroup) (conflict bool, err error) {
	if group.state.lastVersion < 0 {
		return false, nil
	}
	newest, err := sq.versionOf(p, group, group.state.lastVersion)
	return newest.offset >= batch.seen, err
}

// HashID returns what the index keeps of an event's id without its source; see EventID.
func HashID(id []byte) EventID { return hashEventID(id) }

// HashIdentity returns what the index keeps of an event's id and source.
func HashIdentity(id, source []byte) EventID { return hashEventID(id).withSource(hashSource(source)) }
