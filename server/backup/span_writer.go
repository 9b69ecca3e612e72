package backup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// A spanWriter divides consecutive entries among objects.
type spanWriter struct {
	chain    *chain
	uploads  *uploads
	shard    record.Shard
	progress shardProgress // including the present object
	bytes    int64         // of the objects before it

	object []byte
	first  record.Index // of the object
	sparse bool         // It lacks entries or records.

	stepStart time.Time // of the present part of blob.StepBytes of the object
}

// makeRoom begins another object if an entry of some size does not fit.
func (w *spanWriter) makeRoom(bytes int) error {
	if len(w.object)+entryHeaderBytes+bytes+checksumBytes <= objectBytes || len(w.object) == headerBytes {
		return nil
	}
	if w.bytes >= stepBytes {
		return errStepDone
	}
	err := w.put()
	w.object = w.uploads.begin()
	return err
}

func (w *spanWriter) add(info log.EntryInfo, tail []byte) error {
	if err := w.makeRoom(int(info.Bytes)); err != nil {
		return err
	}
	payload := tail // Raft's own entries have nothing else.
	if info.Kind == kindCommand {
		whole, release, err := w.chain.source.pin(w.shard, info)
		if errors.Is(err, log.ErrNotFound) { // Its segment has just been removed.
			return nil
		}
		if err != nil {
			return err
		}
		defer release()
		payload, w.sparse = whole, w.sparse || record.IsPurged(whole)
		if err := w.chain.source.erasuresIn(w.shard, info, tail, w.chain.noteErasure); err != nil {
			return err
		}
		if err := w.chain.slices.addEntry(w.shard, info, tail); err != nil {
			return err
		}
	}
	w.append(info, payload)
	return nil
}

func (w *spanWriter) append(info log.EntryInfo, payload []byte) {
	w.skipTo(info.Index)
	if len(w.object)+len(payload) > cap(w.object) && len(w.object) > objectBytes/16 {
		w.object = slices.Grow(w.object, objectBytes-len(w.object)) // Growing in small steps would copy it many times.
	}
	before := len(w.object)
	if before == headerBytes {
		w.stepStart = time.Now()
	}
	if w.object = appendEntry(w.object, info, payload); len(w.object)/blob.StepBytes > before/blob.StepBytes {
		blob.Rest(w.uploads.ctx, w.stepStart)
		w.stepStart = time.Now()
	}
	w.progress.Index, w.progress.Term, w.progress.Fingerprint = info.Index, info.Term, fingerprint(info, payload)
}

// skipTo notes that the log no longer has the entries before next.
func (w *spanWriter) skipTo(next record.Index) {
	if w.progress.Index+1 < next {
		w.sparse, w.progress.erasuresListed = true, false
		w.progress.Index, w.progress.Fingerprint = next-1, 0
		w.progress.Term = max(w.progress.Term, w.chain.source.Replication.Group(w.shard).Status().Term)
	}
}

func (w *spanWriter) put() error {
	s := span{first: w.first, last: w.progress.Index}
	if w.sparse {
		// A node discards records only after a snapshot in which they are dead.
		s.asOf, w.progress.State = w.chain.source.Replication.Group(w.shard).SnapshotIndex(), State{}
		if w.progress.needsState = s.asOf; s.asOf == 0 {
			w.uploads.discard(w.object)
			return fmt.Errorf("entries between %d and %d of shard %d cannot be read", s.first, s.last, w.shard)
		}
	}
	w.first, w.sparse, w.bytes = s.last+1, false, w.bytes+int64(len(w.object))
	return w.uploads.put(s.key(w.shard), w.object)
}
