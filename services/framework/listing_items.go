package framework

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sealed"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/state"
)

// maxListedCause bounds the bytes of a cause in a listing.
const maxListedCause = 500

// A subject is what a row of a listing is about: the input at a position, or else a stream of the service's topic.
type subject struct {
	position state.RecordPosition
	stream   string
	cause    string // in plaintext; "" for none
}

// listedItems turns subjects into items that name neither a stream nor a cause. It remembers the items of the last
// listing, because each costs a read of the log.
type listedItems struct {
	client     *client.Client
	topic      string        // the service's own
	partitions *atomic.Int32 // of that topic

	// known has the items since the last complete listing, and whether each has been used again.
	known map[subject]knownItem
}

type knownItem struct {
	checkpoints.Item
	isUsed bool
}

// get returns the item for a subject. It returns false for a stream without events, to which nothing can refer.
func (l *listedItems) get(ctx context.Context, of subject) (checkpoints.Item, bool, error) {
	known, isKnown := l.known[of]
	if !isKnown {
		var err error
		if known.Item, err = l.read(ctx, of); err != nil {
			return checkpoints.Item{}, false, err
		}
	}
	l.known[of] = knownItem{known.Item, true}
	return known.Item, known.Topic != "", nil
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

func (l *listedItems) read(ctx context.Context, of subject) (item checkpoints.Item, err error) {
	item.RecordPosition = of.position
	if of.position.Topic == "" {
		item.OfStream = true
		item.RecordPosition, err = l.firstEvent(ctx, of.stream)
	}
	if err == nil && of.cause != "" && item.Topic != "" {
		item.Cause, err = l.seal(ctx, item.RecordPosition, of.cause)
	}
	return item, err
}

// firstEvent returns the zero position if the stream has no events, or if the log does not accept its name.
func (l *listedItems) firstEvent(ctx context.Context, stream string) (state.RecordPosition, error) {
	events, _, err := l.client.Stream(l.topic, stream).Read(ctx, client.ReadRequest{Limit: 1})
	rejected, isRejected := errors.AsType[*client.StatusError](err)
	if errors.Is(err, client.ErrStreamNotFound) || isRejected && isInputError(rejected.Kind) {
		return state.RecordPosition{}, nil
	}
	if err != nil || len(events) == 0 {
		return state.RecordPosition{}, err
	}
	partition := client.PartitionOf(stream, l.partitions.Load())
	return state.RecordPosition{Topic: l.topic, Partition: partition, Offset: events[0].Offset}, nil
}

// seal returns "" if the record is gone or erased, since its cause must then be unreadable too.
func (l *listedItems) seal(ctx context.Context, at state.RecordPosition, cause string) (text string, _ error) {
	if len(cause) > maxListedCause {
		cause = strings.ToValidUTF8(cause[:maxListedCause], "") + "…"
	}
	// A parked input outlives its topic, so the position may be in none.
	end, err := l.client.EndOffsets(ctx, at.Topic)
	if client.IsUnknownTopic(err) || err == nil && at.Offset >= end.Offset(at.Topic, at.Partition) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	request := client.ReplayRequest{From: client.Offsets{}, To: client.Offsets{}, Visit: func(r client.Record) error {
		record := sealed.Record{Key: r.Key, Value: r.Value}
		for _, header := range r.Headers {
			record.Headers = append(record.Headers, []byte(header.Name), header.Value)
		}
		if !r.Erased() {
			text = record.Seal(cause)
		}
		return nil
	}}
	request.From.Set(at.Topic, at.Partition, at.Offset)
	request.To.Set(at.Topic, at.Partition, at.Offset+1)
	err = l.client.Replay(ctx, request)
	if errors.Is(err, client.ErrOutOfRange) || client.IsDenied(err) {
		return "", nil
	}
	return text, err
}
