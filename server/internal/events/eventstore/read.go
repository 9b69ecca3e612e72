package eventstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
)

const (
	// MaxReadEvents bounds the events of one read.
	MaxReadEvents = 10_000
	// maxReadBytes bounds the events of one read, so that they fit into a message between nodes. A
	// read returns its first event whatever the size.
	maxReadBytes = 2 << 20
	// maxVersionsPerLookup is how many versions are looked up in the index at once.
	maxVersionsPerLookup = 128
)

// A ReadRequest reads a part of one stream.
type ReadRequest struct {
	Topic    string
	Key      []byte
	From     int64 // the first version; when reading backward, -1 means the newest
	Limit    int   // 1 to MaxReadEvents
	Backward bool
	// Until leaves out events that were stored after this time, to the millisecond. Zero means all.
	Until time.Time
	// MinVersion makes the read wait until the stream has this version or the context ends. With -1
	// it does not wait.
	MinVersion int64
	// Reserve, unless nil, is called before this node copies an event that is larger than an ordinary result.
	// Its error ends the read.
	Reserve func(bytes int) error
}

// errResultFull ends a read before an event that needs a result of its own.
var errResultFull = errors.New("the result is full")

// A Slice is the result of a read.
type Slice struct {
	Events      []streams.StoredEvent
	LastVersion int64 // the stream's newest version, -1 for an empty stream
	Start       int64 // the first version that is not truncated; a read skips the earlier ones
}

// Read reads a part of a stream. An empty stream is not an error. Read may return fewer events than
// the limit although there are more, so callers continue after the last one, up to LastVersion.
func (s *Store) Read(ctx context.Context, request *ReadRequest) (Slice, error) {
	switch {
	case request.Limit < 1 || request.Limit > MaxReadEvents:
		return Slice{}, fmt.Errorf("limit %d, wanted 1 to %d: %w", request.Limit, MaxReadEvents, apierr.ErrInvalidRequest)
	case len(request.Key) > streams.MaxKeyBytes:
		return Slice{}, fmt.Errorf("key of %d bytes, limit %d: %w", len(request.Key), streams.MaxKeyBytes, apierr.ErrInvalidRequest)
	case request.From < 0 && !(request.Backward && request.From == -1):
		return Slice{}, fmt.Errorf("from version %d: %w", request.From, apierr.ErrInvalidRequest)
	}
	p, err := s.locate(request.Topic, request.Key)
	if err != nil {
		return Slice{}, err
	}
	var slice Slice
	err = rpc.CallLeader(ctx, p, true, func(node int32) (err error) {
		if node == s.config.Node {
			slice, err = s.readLocal(ctx, p, request)
		} else {
			slice, err = s.forwardRead(ctx, node, p, request)
		}
		return err
	})
	return slice, err
}

// readLocal reads from a partition that this node leads.
func (s *Store) readLocal(ctx context.Context, p Partition, request *ReadRequest) (Slice, error) {
	if err := p.VerifyLeadership(ctx); err != nil {
		return Slice{}, err
	}
	head, err := s.awaitVersion(ctx, p, request)
	if err != nil {
		return Slice{}, err
	}
	start, err := p.StreamStart(request.Key)
	if err != nil {
		return Slice{}, err
	}
	r := eventReader{ctx: ctx, store: s, partition: p, batches: p.OpenBatches(), key: request.Key, backward: request.Backward}
	defer r.batches.Close()
	slice := Slice{LastVersion: head, Start: start.Start}
	r.reserve = func(bytes int) error {
		switch {
		case len(slice.Events) > 0:
			return errResultFull
		case request.Reserve == nil:
			return nil
		}
		return request.Reserve(bytes)
	}
	from, size := request.From, 0
	last := int64(math.MaxInt64)
	if !request.Until.IsZero() {
		if last, err = r.versionAt(request.Until.UnixMilli()); err != nil {
			return Slice{}, err
		}
	}
	if request.Backward {
		if from < 0 {
			from = head
		}
		from = min(from, last)
	} else {
		from = max(from, slice.Start)
	}
	for from >= 0 && len(slice.Events) < request.Limit {
		count := min(request.Limit-len(slice.Events), maxVersionsPerLookup)
		versions, err := s.config.Index.Versions(p.ID(), request.Key, from, count, request.Backward)
		if err != nil {
			return Slice{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if len(versions) == 0 {
			break
		}
		r.prefetch(versions, slice.Start, last)
		for i := range versions {
			if versions[i].Version > last || versions[i].Version < slice.Start || size > maxReadBytes {
				return slice, nil
			}
			event, err := r.event(&versions[i])
			if errors.Is(err, errResultFull) || errors.Is(err, apierr.ErrStorage) && len(slice.Events) > 0 {
				return slice, nil // The caller meets the error if it needs more.
			}
			if err != nil {
				return Slice{}, err
			}
			if size += eventBytes(&event); size > maxReadBytes && len(slice.Events) > 0 {
				return slice, nil
			}
			slice.Events = append(slice.Events, event)
			slice.LastVersion = max(slice.LastVersion, event.Version)
		}
		if from = versions[len(versions)-1].Version + 1; request.Backward {
			from -= 2
		}
		if ctx.Err() != nil {
			return Slice{}, fmt.Errorf("%w: %w", apierr.ErrTimedOut, ctx.Err())
		}
	}
	return slice, nil
}

// awaitVersion returns the stream's newest version once it has reached request.MinVersion.
func (s *Store) awaitVersion(ctx context.Context, p Partition, request *ReadRequest) (int64, error) {
	for {
		// Read the high watermark first, so that an append after the lookup ends the wait.
		highWatermark, err := p.HighWatermark()
		if err != nil {
			return -1, err
		}
		head, _, err := s.config.Index.StreamHead(p.ID(), request.Key)
		if err != nil {
			return -1, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if head >= request.MinVersion {
			return head, nil
		}
		if err := p.AwaitChange(ctx, highWatermark); errors.Is(err, apierr.ErrTimedOut) {
			return -1, fmt.Errorf("stream is at version %d, not yet at %d: %w", head, request.MinVersion, err)
		} else if err != nil {
			return -1, err
		}
	}
}

// eventBytes estimates the size of an event in a message.
func eventBytes(e *streams.StoredEvent) int {
	const fixed = 64
	n := fixed + len(e.Value)
	for _, h := range e.Headers {
		n += len(h.Key) + len(h.Value) + 2
	}
	return n
}
