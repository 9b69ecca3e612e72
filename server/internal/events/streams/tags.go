package streams

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/tags"
)

const (
	hashBytes = len(index.TagHash{})
	// taggedEventBytes is what an event takes at most in a kinds.CommandTags, besides its hashes.
	taggedEventBytes = binary.MaxVarintLen32 + 1
)

// addTags hashes the type and the tags of the i-th record, which was just added.
func (b *Batch) addTags(i int, r *record.Record) *apierr.Rejection {
	hashes, err := tags.AppendHashes(b.hashes, r)
	if err != nil {
		return apierr.RejectRecord(i, err.Error(), apierr.ErrPolicyViolation)
	}
	if len(b.hashes) == 0 {
		b.VersionBytes += record.CommandHeaderBytes + versionsHeaderBytes
	}
	added := len(hashes) - len(b.hashes)
	b.hashes, b.records[len(b.records)-1].hashes = hashes, uint8(added)
	b.VersionBytes += taggedEventBytes + added*hashBytes
	return nil
}

// tagFirst gives the first record another hash.
func (b *Batch) tagFirst(hash index.TagHash) {
	b.hashes = slices.Insert(b.hashes, 0, hash)
	b.records[0].hashes++
	b.VersionBytes += hashBytes
}

// appendTags adds the new events of a batch to the tail, and appends their kinds.CommandTags.
func (sq *Sequencer) appendTags(commands []byte, p record.Partition, batch *Batch, base record.Offset, proposal uint64) []byte {
	sq.tail.Trim(proposal, sq.config.Completed.Load())
	sq.body = AppendVersionsHeader(sq.body[:0], p, base)
	rest := batch.hashes
	for i := range batch.records {
		r := &batch.records[i]
		hashes := rest[:r.hashes]
		if rest = rest[r.hashes:]; r.known() {
			continue
		}
		sq.tail.Add(p, base+record.Offset(r.delta), hashes)
		sq.body = append(binary.AppendUvarint(sq.body, uint64(r.delta)), r.hashes)
		for _, hash := range hashes {
			sq.body = append(sq.body, hash[:]...)
		}
	}
	return record.AppendCommand(commands, kinds.CommandTags, sq.body)
}

// VisitTags calls visit for each hash in the body of a kinds.CommandTags.
func VisitTags(b []byte, visit func(record.Partition, index.TagHash, record.Offset)) error {
	r := varint.Reader{Buf: b}
	header := r.Next(versionsHeaderBytes)
	for len(r.Buf) > 0 {
		partition := record.Partition(binary.LittleEndian.Uint32(header))
		offset := record.Offset(binary.LittleEndian.Uint64(header[4:]) + r.Uint())
		for hash := range slices.Chunk(r.Next(int(min(r.Uint(), uint64(len(b))))*hashBytes), hashBytes) {
			visit(partition, index.TagHash(hash), offset)
		}
	}
	if r.Invalid {
		return fmt.Errorf("tags command of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	return nil
}
