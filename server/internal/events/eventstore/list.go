package eventstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
)

const (
	// MaxListStreams bounds the streams of one page.
	MaxListStreams = 10_000
	// maxListBytes bounds the keys of one page, which may exceed it by one key.
	maxListBytes = 256 << 10
	// maxStreamsPerLookup keeps the longest keys within a message between nodes.
	maxStreamsPerLookup = 512
)

// ErrOtherTopic means that a position belongs to another topic, or to an earlier one of that name.
var ErrOtherTopic = errors.New("the cursor belongs to another topic, or to a deleted one of this name")

// A ListPosition is the last stream of a page. It is enough to continue on any node, because a key
// determines its partition.
type ListPosition struct {
	Topic record.TopicID
	Key   string
}

// A ListRequest asks for a page of the streams of a topic.
type ListRequest struct {
	Topic  string
	Prefix string        // of the keys
	After  *ListPosition // nil for the first page
	Limit  int           // 1 to MaxListStreams
}

// A StreamPage is the result of List.
type StreamPage struct {
	Streams []index.Stream
	Next    *ListPosition // nil if no stream follows
}

// List returns streams ordered by partition, key length and key. It may return fewer than the limit
// although there are more, so callers continue until Next is nil.
func (s *Store) List(ctx context.Context, request *ListRequest) (StreamPage, error) {
	switch {
	case request.Limit < 1 || request.Limit > MaxListStreams:
		return StreamPage{}, fmt.Errorf("limit %d, wanted 1 to %d: %w", request.Limit, MaxListStreams, apierr.ErrInvalidRequest)
	case len(request.Prefix) > streams.MaxKeyBytes:
		return StreamPage{}, fmt.Errorf("prefix of %d bytes, limit %d: %w", len(request.Prefix), streams.MaxKeyBytes, apierr.ErrInvalidRequest)
	}
	topic, err := s.topic(request.Topic)
	if err != nil {
		return StreamPage{}, err
	}
	if request.After != nil && request.After.Topic != topic.ID {
		return StreamPage{}, fmt.Errorf("topic %q: %w", request.Topic, ErrOtherTopic)
	}
	number, lookup := int32(0), streamLookup{prefix: request.Prefix}
	if request.After != nil {
		number, lookup.after = streams.PartitionFor([]byte(request.After.Key), len(topic.Partitions)), &request.After.Key
	}
	var page StreamPage
	for size := 0; int(number) < len(topic.Partitions); {
		p, err := s.config.Cluster.Partition(topic, number)
		if err != nil {
			return StreamPage{}, err
		}
		// One stream beyond the limit shows whether another page follows.
		lookup.limit = min(request.Limit-len(page.Streams)+1, maxStreamsPerLookup)
		found, err := s.listOnLeader(ctx, p, lookup)
		if err != nil {
			return StreamPage{}, err
		}
		for _, stream := range found {
			if len(page.Streams) == request.Limit || size >= maxListBytes {
				page.Next = &ListPosition{Topic: topic.ID, Key: page.Streams[len(page.Streams)-1].Key}
				return page, nil
			}
			page.Streams, size = append(page.Streams, stream), size+len(stream.Key)
		}
		if len(found) < lookup.limit {
			number, lookup.after = number+1, nil
		} else {
			lookup.after = &found[len(found)-1].Key
		}
	}
	return page, nil
}

// A streamLookup has the arguments of index.Streams for one partition.
type streamLookup struct {
	prefix string
	after  *string
	limit  int
}

// listOnLeader looks up streams on the node that leads their partition.
func (s *Store) listOnLeader(ctx context.Context, p Partition, lookup streamLookup) (found []index.Stream, err error) {
	err = rpc.CallLeader(ctx, p, true, func(node int32) (err error) {
		if node == s.config.Node {
			found, err = s.listLocal(ctx, p, lookup)
		} else {
			found, err = s.forwardList(ctx, node, p, lookup)
		}
		return err
	})
	return found, err
}

// listLocal looks up streams in a partition that this node leads.
func (s *Store) listLocal(ctx context.Context, p Partition, lookup streamLookup) ([]index.Stream, error) {
	if err := p.VerifyLeadership(ctx); err != nil {
		return nil, err
	}
	found, err := s.config.Index.Streams(p.ID(), lookup.prefix, lookup.after, lookup.limit)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	return found, nil
}

// forwardList sends a lookup to the partition's leader.
//
//	request:  partition, prefix, limit, timeout, whether a key follows, the key to start behind
//	response: key and version of each stream
func (s *Store) forwardList(ctx context.Context, node int32, p Partition, lookup streamLookup) ([]index.Stream, error) {
	var w rpc.Writer
	w.Int(int64(p.ID()))
	w.Bytes([]byte(lookup.prefix))
	w.Int(int64(lookup.limit))
	w.Timeout(ctx)
	if w.Bool(lookup.after != nil); lookup.after != nil {
		w.Bytes([]byte(*lookup.after))
	}
	r, err := rpc.Call(ctx, s.config.Transport, node, kinds.CallListStreams, w)
	if err != nil {
		return nil, err
	}
	return readStreams(r), checkResponse(r, node)
}

// writeStreams ends a message with the key and the version of each stream.
func writeStreams(w *rpc.Writer, list []index.Stream) {
	for _, stream := range list {
		w.Bytes([]byte(stream.Key))
		w.Int(stream.Version)
	}
}

func readStreams(r *rpc.Reader) (list []index.Stream) {
	for len(r.Buf) > 0 {
		list = append(list, index.Stream{Key: string(r.Bytes()), Version: r.Int()})
	}
	return list
}

func (s *Store) handleList(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id := record.Partition(r.Int())
	lookup := streamLookup{prefix: string(r.Bytes()), limit: int(r.Int())}
	timeout := r.Timeout()
	if r.Bool() {
		lookup.after = new(string(r.Bytes()))
	}
	if r.Invalid || lookup.limit < 1 || lookup.limit > maxStreamsPerLookup {
		return fmt.Errorf("malformed list request: %w", apierr.ErrInvalidRequest)
	}
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		found, err := s.listLocal(ctx, p, lookup)
		writeStreams(w, found)
		return err
	})
}
