package framework

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sealed"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/state"
)

// maxListedCause bounds the bytes of a cause in a listing.
const maxListedCause = 500

// A subject is what a row of a listing is about.
type subject struct {
	// position is that of an input, or of a record of the stream. It is zero if the service knows none.
	position state.RecordPosition
	stream   string // "" for an input that is in a topic
	cause    string // in plaintext; "" for none
}

// listedItems turns subjects into items that name neither a stream nor a cause. It remembers the items of the last
// listing, because a cause costs a read of the log.
type listedItems struct {
	client *client.Client

	// known has the items since the last complete listing, and whether each has been used again.
	known map[subject]knownItem
}

type knownItem struct {
	checkpoints.Item
	isUsed bool
}

// get returns the item for a subject.
func (l *listedItems) get(ctx context.Context, of subject) (checkpoints.Item, error) {
	known, isKnown := l.known[of]
	if !isKnown {
		var err error
		if known.Item, err = l.read(ctx, of); err != nil {
			return checkpoints.Item{}, err
		}
	}
	l.known[of] = knownItem{known.Item, true}
	return known.Item, nil
}

// forgetUnused forgets the items that get has not returned since the last call.
func (l *listedItems) forgetUnused() {
	for of, known := range l.known {
		if known.isUsed {
			l.known[of] = knownItem{known.Item, false}
		} else {
			delete(l.known, of)
		}
	}
}

func (l *listedItems) read(ctx context.Context, of subject) (checkpoints.Item, error) {
	item := checkpoints.Item{RecordPosition: of.position, OfStream: of.stream != ""}
	// Rows that version 0.8 has folded have the offset 0, which may be another stream's.
	isDoubtful := item.OfStream && of.position.Offset == 0
	if of.position.Topic == "" || of.cause == "" && !isDoubtful {
		return item, nil
	}
	record, err := l.record(ctx, of.position)
	switch {
	case err != nil:
		return item, err
	case item.OfStream && (record == nil || string(record.Key) != of.stream):
		item.RecordPosition = state.RecordPosition{}
	case record != nil && of.cause != "":
		if len(of.cause) > maxListedCause {
			of.cause = strings.ToValidUTF8(of.cause[:maxListedCause], "") + "…"
		}
		item.Cause = record.Seal(of.cause)
	}
	return item, nil
}

// record returns nil if the record is gone or erased, since its cause must then be unreadable too.
func (l *listedItems) record(ctx context.Context, at state.RecordPosition) (record *sealed.Record, _ error) {
	// A parked input outlives its topic, so the position may be in none.
	end, err := l.client.EndOffsets(ctx, at.Topic)
	if err == nil && at.Offset < end.Offset(at.Topic, at.Partition) {
		request := client.ReplayRequest{From: client.Offsets{}, To: client.Offsets{}, Visit: func(r client.Record) error {
			if !r.Erased() {
				record = copyForSealing(&r)
			}
			return nil
		}}
		request.From.Set(at.Topic, at.Partition, at.Offset)
		request.To.Set(at.Topic, at.Partition, at.Offset+1)
		err = l.client.Replay(ctx, request)
	}
	if errors.Is(err, client.ErrOutOfRange) || client.IsUnknownTopic(err) || client.IsDenied(err) {
		err = nil
	}
	return record, err
}

func copyForSealing(r *client.Record) *sealed.Record {
	record := &sealed.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	for _, header := range r.Headers {
		record.Headers = append(record.Headers, []byte(header.Name), bytes.Clone(header.Value))
	}
	return record
}
