package state

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// A RejectedInput is an input that a service could not use. It blocks no other input. The record itself is in the log.
type RejectedInput struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Reason    string    `json:"reason"`
	Preview   string    `json:"preview"` // the first bytes of the value
	At        time.Time `json:"at"`
	// Key is the record's key. An input that is in no topic, such as a response, has the partition and
	// the offset -1, the topic and the key of its stream, and an ID.
	Key string `json:"key"`
	ID  string `json:"id,omitempty"`
	// End is the position of the record with which such an input has ended its call or its timer, if it has one.
	End RecordPosition `json:"end,omitzero"`
}

const maxPreviewBytes = 256

// PutRejected stores a rejected input, once per record.
func (t *Tx) PutRejected(input RejectedInput) {
	if len(input.Preview) > maxPreviewBytes {
		input.Preview = input.Preview[:maxPreviewBytes]
	}
	value, err := json.Marshal(input)
	if err != nil {
		t.fail(fmt.Errorf("rejected input: %w", err))
		return
	}
	if input.ID != "" {
		sum := sha256.Sum256([]byte(input.Key + "\x00" + input.ID))
		input.Offset = int64(binary.BigEndian.Uint64(sum[:]))
	}
	t.set(rejectedKey(input.Topic, input.Partition, input.Offset), value)
}

// HasRejected reports whether any rejected input is stored.
func (t *Tx) HasRejected() bool { return !t.isEmpty(spaceRejected) }

// EraseRejected removes a key's rejected inputs below a position. An earlier release has not stored
// the keys, so its entries lose their previews instead.
func (t *Tx) EraseRejected(below RecordPosition, key string) {
	key = string([]rune(key)) // JSON has replaced invalid UTF-8 in the same way.
	for row, value := range t.scan(rejectedKey(below.Topic, below.Partition, 0), positionKey(spaceRejected, below)) {
		var input RejectedInput
		switch err := json.Unmarshal(value, &input); {
		case err != nil || input.Key == key:
			t.delete(row)
		case input.Key == "" && input.Preview != "":
			input.Preview = ""
			t.PutRejected(input)
		}
	}
}

// NewestRejected returns at most limit rejected inputs, the newest first, and their total number.
func (t *Tx) NewestRejected(limit int) (newest []RejectedInput, count int) {
	for _, value := range t.scan([]byte{spaceRejected}, []byte{spaceRejected + 1}) {
		count++
		var input RejectedInput
		if err := json.Unmarshal(value, &input); err != nil {
			t.fail(fmt.Errorf("read rejected input: %w", err))
			return nil, count
		}
		place, _ := slices.BinarySearchFunc(newest, input.At, func(r RejectedInput, at time.Time) int {
			return at.Compare(r.At)
		})
		newest = slices.Insert(newest, place, input)
		newest = newest[:min(len(newest), limit)]
	}
	return newest, count
}

// Rejected returns at most limit rejected inputs, in log order, and their total number.
func (t *Tx) Rejected(limit int) (first []RejectedInput, count int) {
	for key, value := range t.scan([]byte{spaceRejected}, []byte{spaceRejected + 1}) {
		count++
		if len(first) >= limit {
			continue
		}
		var input RejectedInput
		_, _, _, err := parseRejectedKey(key)
		if err == nil {
			err = json.Unmarshal(value, &input)
		}
		if err != nil {
			t.fail(fmt.Errorf("read rejected input: %w", err))
			return first, count
		}
		first = append(first, input)
	}
	return first, count
}
