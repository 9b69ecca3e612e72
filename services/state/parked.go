package state

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"github.com/stela-db/stela/client"
)

// A Queue has the parked records of each stream, in log order.
type Queue byte

// Queues.
const (
	// ParkedEvents are records of folded topics that are not reflected in the domain rows. Like those, they are derived
	// from the log.
	ParkedEvents Queue = spaceParked
	// ParkedInputs are inputs without a decision.
	ParkedInputs Queue = spaceWaiting
)

// A RecordPosition is the position of a record in the log.
type RecordPosition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// A Parked record could not be processed, or is queued behind one that could not.
type Parked struct {
	RecordPosition
	Key     string          `json:"key"`
	Version int64           `json:"version"`          // in its stream; -1 if unknown
	Reason  string          `json:"reason,omitempty"` // "" if it is only queued behind another one
	Time    time.Time       `json:"time"`
	Headers []client.Header `json:"headers,omitempty"`
	Value   []byte          `json:"value,omitempty"`
	// Withheld says that Value was left out, because it may have personal data in plaintext.
	Withheld bool `json:"withheld,omitempty"`
	// TopicID and LeaderEpoch complete the position of an input. Earlier releases have not stored them.
	TopicID     string `json:"topicId,omitempty"`
	LeaderEpoch int32  `json:"leaderEpoch,omitempty"`
	// Streams are those that an input waits for in this queue; nil if they are not chosen yet.
	Streams [][]byte `json:"streams,omitzero"`
}

// NewParked returns the parked form of a record.
func NewParked(r *client.Record, version int64, reason string) Parked {
	return Parked{
		RecordPosition: RecordPosition{r.Topic, r.Partition, r.Offset}, Key: string(r.Key), Version: version, Reason: reason,
		Time: r.Time.UTC(), Headers: r.Headers, Value: r.Value, LeaderEpoch: r.LeaderEpoch,
	}
}

// Record returns the original record.
func (p *Parked) Record() client.Record {
	r := client.Record{Topic: p.Topic, Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Value: p.Value, Headers: p.Headers, Time: p.Time}
	if p.Key != "" {
		r.Key = []byte(p.Key)
	}
	return r
}

// A Stream identifies the queue of parked records: a stream of a topic.
type Stream struct {
	Topic string
	Key   string
}

func (t *Tx) parkedPrefix(q Queue, s Stream) []byte {
	return appendPart(appendPart([]byte{t.space(byte(q))}, s.Topic), s.Key)
}

func (t *Tx) parkedKey(q Queue, s Stream, p RecordPosition) []byte {
	key := binary.BigEndian.AppendUint32(appendPart(t.parkedPrefix(q, s), p.Topic), uint32(p.Partition))
	return binary.BigEndian.AppendUint64(key, uint64(p.Offset))
}

// Park adds a record to a stream's queue, or replaces it.
func (t *Tx) Park(q Queue, s Stream, p Parked) {
	value, err := json.Marshal(p)
	if err != nil {
		t.fail(fmt.Errorf("park %s partition %d offset %d: %w", p.Topic, p.Partition, p.Offset, err))
		return
	}
	t.set(t.parkedKey(q, s, p.RecordPosition), value)
}

// Unpark removes a record from a stream's queue.
func (t *Tx) Unpark(q Queue, s Stream, p RecordPosition) { t.delete(t.parkedKey(q, s, p)) }

// IsParked reports whether a stream's queue has a record.
func (t *Tx) IsParked(q Queue, s Stream) bool {
	prefix := t.parkedPrefix(q, s)
	for range t.scan(prefix, prefixEnd(prefix)) {
		return true
	}
	return false
}

// HasParked reports whether a stream's queue has this record.
func (t *Tx) HasParked(q Queue, s Stream, p RecordPosition) bool {
	_, found := t.get(t.parkedKey(q, s, p))
	return found
}

// Parked yields the records of a stream's queue, in order.
func (t *Tx) Parked(q Queue, s Stream) iter.Seq[Parked] {
	return func(yield func(Parked) bool) {
		prefix := t.parkedPrefix(q, s)
		for _, value := range t.scan(prefix, prefixEnd(prefix)) {
			var p Parked
			if err := json.Unmarshal(value, &p); err != nil {
				t.fail(fmt.Errorf("read parked record: %w", err))
				return
			}
			if !yield(p) {
				return
			}
		}
	}
}

// ParkedStreams yields the streams with parked records.
func (t *Tx) ParkedStreams(q Queue) iter.Seq[Stream] {
	return func(yield func(Stream) bool) {
		for start := []byte{t.space(byte(q))}; start != nil; {
			var s Stream
			found := false
			for key := range t.scan(start, []byte{t.space(byte(q)) + 1}) {
				var rest []byte
				var err error
				if s.Topic, rest, err = parsePart(key[1:]); err == nil {
					s.Key, _, err = parsePart(rest)
				}
				if err != nil {
					t.fail(fmt.Errorf("read parked record: %w", err))
					return
				}
				found = true
				break
			}
			if !found || !yield(s) {
				return
			}
			start = prefixEnd(t.parkedPrefix(q, s))
		}
	}
}

// CountParked returns the number of records in the queues of all streams.
func (t *Tx) CountParked(q Queue) (count int64) {
	for range t.scan([]byte{t.space(byte(q))}, []byte{t.space(byte(q)) + 1}) {
		count++
	}
	return count
}

// Drop marks a record as permanently skipped, also in rebuilds.
func (t *Tx) Drop(p RecordPosition) { t.set(positionKey(spaceDropped, p), nil) }

// IsDropped reports whether a record is skipped.
func (t *Tx) IsDropped(p RecordPosition) bool {
	_, dropped := t.get(positionKey(spaceDropped, p))
	return dropped
}

// Dropped returns all skipped records.
func (t *Tx) Dropped() (list []RecordPosition) {
	for key := range t.scan([]byte{spaceDropped}, []byte{spaceDropped + 1}) {
		topic, partition, offset, err := parseRejectedKey(key)
		if err != nil {
			t.fail(fmt.Errorf("read dropped record: %w", err))
			return nil
		}
		list = append(list, RecordPosition{topic, partition, offset})
	}
	return list
}

func positionKey(space byte, p RecordPosition) []byte {
	return binary.BigEndian.AppendUint64(checkpointKey(space, p.Topic, p.Partition), uint64(p.Offset))
}

// SetParkedOffsets stores the current checkpoints, as is done with every change while events are
// parked. Releases without parking do not update them: see ParkedOffsetsMatch.
func (t *Tx) SetParkedOffsets() { t.set([]byte{spaceParkedOffsets}, []byte(t.Folded().String())) }

// ParkedOffsetsMatch reports whether no release without parking has folded events since some were parked.
func (t *Tx) ParkedOffsetsMatch() bool {
	offsets, _ := t.get([]byte{spaceParkedOffsets})
	return bytes.Equal(offsets, []byte(t.Folded().String()))
}
