package transaction

import (
	"encoding/binary"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// A stateRecord replaces the state of a transactional id if that still has the revision from which the coordinator decided. A decision on an
// outdated state therefore changes nothing, whichever node made it. On disk: id, token u64, revision, and the new state, which is missing when the
// id is forgotten.
type stateRecord struct {
	id       string
	token    uint64 // tells the coordinator which of its records this is
	revision uint64 // of the state that is replaced; 0: there is none
	next     *State // nil to forget the id
}

func (r *stateRecord) append(dst []byte) []byte {
	dst = rows.AppendString(dst, r.id)
	dst = binary.LittleEndian.AppendUint64(dst, r.token)
	dst = binary.AppendUvarint(dst, r.revision)
	if r.next != nil {
		dst = r.next.append(dst)
	}
	return dst
}

func parseRecord(b []byte) (stateRecord, error) {
	d := rows.NewDecoder("transaction record", b)
	r := stateRecord{id: d.String()}
	if token := d.Bytes(8); token != nil {
		r.token = binary.LittleEndian.Uint64(token)
	}
	r.revision = d.Uint()
	if len(d.Remaining()) > 0 {
		r.next = decodeState(&d)
	}
	return r, d.Finish()
}

func (s *State) append(dst []byte) []byte {
	dst = append(dst, byte(s.Phase))
	for _, n := range []int64{
		int64(s.revision), s.Producer.ID, int64(s.Producer.Epoch), s.Previous.ID, int64(s.Previous.Epoch), s.Marker.ID, int64(s.Marker.Epoch),
		s.Timeout.Milliseconds(), int64(s.Number), s.Started, s.Updated,
	} {
		dst = binary.AppendVarint(dst, n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(s.Partitions)))
	for _, p := range s.Partitions {
		dst = binary.AppendUvarint(dst, uint64(p))
	}
	dst = binary.AppendUvarint(dst, uint64(len(s.Groups)))
	for _, g := range s.Groups {
		dst = rows.AppendString(dst, g)
	}
	return dst
}

func decodeState(d *rows.Decoder) *State {
	s := &State{Phase: Phase(d.Byte())}
	if s.Phase > CompleteAbort {
		d.Fail("phase")
	}
	s.revision = uint64(d.Int())
	for _, p := range []*Producer{&s.Producer, &s.Previous, &s.Marker} {
		p.ID, p.Epoch = d.Int(), int16(d.Int())
	}
	s.Timeout = time.Duration(d.Int()) * time.Millisecond
	s.Number, s.Started, s.Updated = uint64(d.Int()), d.Int(), d.Int()
	for range d.Count(1) {
		s.Partitions = append(s.Partitions, record.Partition(d.Number(1<<32-1)))
	}
	for range d.Count(1) {
		s.Groups = append(s.Groups, d.String())
	}
	return s
}

// RowKey returns the key of a transactional id's row in the index.
func RowKey(id string) []byte { return append([]byte{kinds.RowTransaction}, id...) }

// ParseRow decodes the value of a row.
func ParseRow(b []byte) (*State, error) {
	d := rows.NewDecoder("transaction row", b)
	s := decodeState(&d)
	return s, d.Finish()
}
