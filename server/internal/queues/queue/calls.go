package queue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/patience"
)

const (
	// callTimeout bounds the search for a leader. It is long enough for an election.
	callTimeout = 5 * time.Second
	// maxCallsPerNode keeps the workers well below the 64 calls that a node takes from another at once.
	maxCallsPerNode = 24
)

var errMalformed = fmt.Errorf("malformed message from another node: %w", apierr.ErrInvalidRequest)

// A shardHandler answers a call to the leader of a shard.
type shardHandler func(ctx context.Context, l *leadership, request *rpc.Reader, response *rpc.Writer) error

// handleCalls registers the handlers. Each request begins with the number of the shard, the version
// of the caller's metadata and a timeout.
func (s *Service) handleCalls() {
	s.handlers = map[uint8]shardHandler{
		kinds.CallQueueReceiveBusy: s.handleReceive, kinds.CallQueueNotes: s.handleNotes, kinds.CallQueueSurvey: s.handleSurvey,
		kinds.CallQueueAcknowledge: s.handleAcknowledge,
		kinds.CallQueueLocate:      s.handleLocate, kinds.CallQueueRevive: s.handleRevive, kinds.CallQueueMembers: s.handleMembers,
		kinds.CallQueueCensus: s.handleStatus,
		kinds.CallQueueCancel: s.handleCancel, kinds.CallQueueList: s.handleList, kinds.CallQueueCopy: s.handleCopy,
		kinds.CallQueueProgress: s.handleProgress, kinds.CallQueueAdopt: s.handleAdopt,
	}
	for kind, handle := range s.handlers {
		rpc.Handle(s.config.Transport, kind, func(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
			number, version, wait := r.Int(), uint64(r.Int()), r.Timeout()
			shards, err := s.broker.CoordinatorShards()
			switch {
			case err != nil || version > s.broker.View().Version():
				return fmt.Errorf("node %d is catching up: %w", s.broker.Node(), apierr.ErrLeaderNotAvailable)
			case number < 1 || number > int64(len(shards)):
				return errMalformed
			}
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			return s.serve(ctx, shards[number-1], handle, r, w)
		})
	}
}

func (s *Service) serve(ctx context.Context, shard broker.CoordinatorShard, handle shardHandler, r *rpc.Reader, w *rpc.Writer) error {
	l, err := s.lead(ctx, shard)
	if err != nil {
		return err
	}
	return handle(patience.None(ctx), l, r, w) // Acknowledgements need the same turns and calls.
}

// call sends a request to a shard's leader, which may be this node, and retries during an election.
func (s *Service) call(ctx context.Context, shard broker.CoordinatorShard, kind uint8, request rpc.Writer) (response *rpc.Reader, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.broker.Stretch(callTimeout))
	defer cancel()
	readOnly := kind != kinds.CallQueueAcknowledge && kind != kinds.CallQueueNotes && kind != kinds.CallQueueRevive && kind != kinds.CallQueueCancel &&
		kind != kinds.CallQueueCopy && kind != kinds.CallQueueAdopt
	err = rpc.CallLeader(ctx, shard, readOnly, func(node int32) (err error) {
		response, err = s.callNode(ctx, node, shard, kind, request)
		return err
	})
	if readOnly {
		err = unavailable(shard, err)
	}
	return response, err
}

// unavailable replaces a timeout of a call whose outcome cannot matter.
func unavailable(shard broker.CoordinatorShard, err error) error {
	if errors.Is(err, apierr.ErrTimedOut) {
		return fmt.Errorf("the leader of shard %d does not respond: %w", shard.ID(), apierr.ErrLeaderNotAvailable)
	}
	return err
}

func (s *Service) callNode(ctx context.Context, node int32, shard broker.CoordinatorShard, kind uint8, request rpc.Writer) (*rpc.Reader, error) {
	var w rpc.Writer
	switch {
	case node < 0:
		return nil, fmt.Errorf("shard %d: %w", shard.ID(), apierr.ErrLeaderNotAvailable)
	case node == s.broker.Node():
		err := s.serve(ctx, shard, s.handlers[kind], rpc.NewReader(request), &w)
		return rpc.NewReader(w), err
	}
	slots := s.callSlots(node)
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return nil, fmt.Errorf("node %d has too many requests in flight: %w", node, apierr.ErrLeaderNotAvailable)
	}
	w.Int(int64(shard.ID()))
	w.Int(int64(s.broker.View().Version()))
	w.Timeout(ctx)
	w.Rest(request)
	return rpc.CallNew(ctx, s.config.Transport, node, kind, w)
}

// callSlots returns the channel that has an element for each call on its way to a node.
func (s *Service) callSlots(node int32) chan struct{} {
	slots, found := s.slots.Load(node)
	if !found {
		slots, _ = s.slots.LoadOrStore(node, make(chan struct{}, maxCallsPerNode))
	}
	return slots.(chan struct{})
}

// maxCallItems keeps the calls of callEach small, and their turns on the leader short.
const maxCallItems = 1000

// callEach asks the leaders about a list of items, with few calls for each shard. A request is a
// count and what write appends for each item, after the partition's number. read takes the results
// in the same order.
func callEach[T any](ctx context.Context, s *Service, kind uint8, items []T, partition func(T) *broker.Partition, write func(*rpc.Writer, T), read func(*rpc.Reader, T)) error {
	byShard := map[broker.CoordinatorShard][]T{}
	for _, item := range items {
		shard := partition(item).Shard()
		byShard[shard] = append(byShard[shard], item)
	}
	outcomes := make(chan error, len(byShard))
	for shard, rest := range byShard {
		go func() { // ends with its calls, which callEach waits for
			var err error
			for ; len(rest) > 0 && err == nil; rest = rest[min(len(rest), maxCallItems):] {
				some := rest[:min(len(rest), maxCallItems)]
				var w rpc.Writer
				w.Int(int64(len(some)))
				for _, item := range some {
					w.Int(int64(partition(item).ID()))
					write(&w, item)
				}
				var r *rpc.Reader
				if r, err = s.call(ctx, shard, kind, w); err == nil {
					for _, item := range some {
						read(r, item)
					}
					err = checkMessage(r)
				}
			}
			outcomes <- err
		}()
	}
	var failed error
	for range byShard {
		if err := <-outcomes; failed == nil || errors.Is(err, apierr.ErrTimedOut) {
			failed = err
		}
	}
	return failed
}

// handleEach calls visit for each item of a request from callEach.
func (s *Service) handleEach(r *rpc.Reader, visit func(*broker.Partition) error) error {
	for range r.Count() {
		p, err := s.broker.PartitionByNumber(record.Partition(r.Int()))
		if err == nil {
			err = visit(p)
		}
		if err != nil {
			return err
		}
	}
	return checkMessage(r)
}

func checkMessage(r *rpc.Reader) error {
	if r.Invalid {
		return errMalformed
	}
	return nil
}

func writeText(w *rpc.Writer, text string) { w.Bytes([]byte(text)) }

func readText(r *rpc.Reader) string { return string(r.Bytes()) }

func writeNumbers(w *rpc.Writer, numbers ...int64) {
	for _, n := range numbers {
		w.Int(n)
	}
}
