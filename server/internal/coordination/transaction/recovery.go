package transaction

import (
	"math"
	"slices"
	"time"
)

// This file lets server/internal/recovery read and write the state of transactional ids on a stopped node.

// A RecordFilter follows the records of one shard's log and drops those that changed nothing,
// because they were decided on an outdated state. The zero value can start at any record.
type RecordFilter struct {
	revisions map[string]uint64
}

// Next decodes the next record. The state is nil if the record forgets its id or changed nothing.
func (f *RecordFilter) Next(body []byte) (id string, s *State, err error) {
	r, err := parseRecord(body)
	if err != nil {
		return "", nil, err
	}
	if revision, known := f.revisions[r.id]; known && revision != r.revision {
		return r.id, nil, nil
	}
	if r.next == nil {
		delete(f.revisions, r.id)
		return r.id, nil, nil
	}
	if f.revisions == nil {
		f.revisions = map[string]uint64{}
	}
	f.revisions[r.id] = r.next.revision
	return r.id, r.next, nil
}

// EndingRow returns the row of a transactional id whose only purpose is to end one transaction in
// the given members. No client can use the id's producer.
func EndingRow(marker Producer, number uint64, commit bool, members Members, now time.Time) []byte {
	s := State{
		Producer: Producer{marker.ID, math.MaxInt16}, Previous: NoProducer, Marker: marker, Phase: PrepareAbort, Number: number,
		Partitions: slices.Sorted(slices.Values(members.Partitions)), Groups: slices.Sorted(slices.Values(members.Groups)),
		Started: now.UnixMilli(), Updated: now.UnixMilli(), revision: 1,
	}
	if commit {
		s.Phase = PrepareCommit
	}
	return s.append(nil)
}

// FencedRow returns the row of a transactional id that no running producer can use. Even an idle one
// may have begun a transaction that is lost. An ongoing transaction is aborted, and the next producer
// gets a new id, since any epoch of the old one may be in use.
func FencedRow(value []byte, now time.Time) ([]byte, error) {
	s, err := ParseRow(value)
	if err != nil {
		return nil, err
	}
	if s.Phase == Ongoing {
		s.abort(NoProducer, now.UnixMilli())
	}
	s.Producer.Epoch, s.Previous = math.MaxInt16, NoProducer
	return s.append(nil), nil
}
