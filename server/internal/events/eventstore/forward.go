package eventstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/patience"
)

// serve carries out a forwarded request within the time that its caller has left.
func (s *Store) serve(ctx context.Context, id record.Partition, timeout time.Duration, do func(context.Context, Partition) error) error {
	p, err := s.config.Cluster.PartitionByID(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return do(ctx, p)
}

// checkResponse returns an error if what was read of a node's response was malformed.
func checkResponse(r *rpc.Reader, node int32) error {
	if r.Invalid {
		return fmt.Errorf("malformed response from node %d: %w", node, apierr.ErrTimedOut)
	}
	return nil
}

// forwardAppend sends an append to the partition's leader.
//
//	request:  partition, expected version, timeout, batch
//	response: first version, last version, first offset, duplicate
func (s *Store) forwardAppend(ctx context.Context, node int32, p Partition, batch []byte, expected streams.Expected) (AppendResult, error) {
	w := make(rpc.Writer, 0, len(batch)+3*binary.MaxVarintLen64)
	w.Int(int64(p.ID()))
	w.Int(int64(expected))
	w.Timeout(ctx)
	w.Rest(batch)
	r, err := rpc.Call(ctx, s.config.Transport, node, kinds.CallAppendStream, w)
	if err != nil {
		return AppendResult{}, err
	}
	result := AppendResult{
		FirstVersion: r.Int(), LastVersion: r.Int(), Partition: p.Number(), FirstOffset: record.Offset(r.Int()), Duplicate: r.Bool(),
	}
	return result, checkResponse(r, node)
}

func (s *Store) handleAppend(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, expected, timeout := record.Partition(r.Int()), streams.Expected(r.Int()), r.Timeout()
	if r.Invalid || record.CheckBatch(r.Buf) != nil {
		return fmt.Errorf("malformed append request: %w", apierr.ErrInvalidRequest)
	}
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		f := s.config.Pool.Get(len(r.Buf))
		defer f.Release()
		copy(f.Bytes(), r.Buf)
		result, err := s.appendLocal(ctx, p, f, expected)
		if err != nil {
			return err
		}
		w.Int(result.FirstVersion)
		w.Int(result.LastVersion)
		w.Int(int64(result.FirstOffset))
		w.Bool(result.Duplicate)
		return nil
	})
}

// forwardRead sends a read to the partition's leader.
//
//	request:  partition, key, from, limit, backward, until (-1 for none), minimum version, timeout,
//	          milliseconds to wait for the tier (only after a read has met cold events)
//	response: last version, events, start (only if the stream is truncated)
func (s *Store) forwardRead(ctx context.Context, node int32, p Partition, request *ReadRequest) (Slice, error) {
	until := int64(-1)
	if !request.Until.IsZero() {
		until = request.Until.UnixMilli()
	}
	var w rpc.Writer
	w.Int(int64(p.ID()))
	w.Bytes(request.Key)
	w.Int(request.From)
	w.Int(int64(request.Limit))
	w.Bool(request.Backward)
	w.Int(until)
	w.Int(request.MinVersion)
	w.Timeout(ctx)
	if left, _ := patience.Left(ctx); left > 0 {
		w.Int(left.Milliseconds())
	}
	r, err := rpc.Call(ctx, s.config.Transport, node, kinds.CallReadStream, w)
	if err != nil {
		return Slice{}, err
	}
	slice := Slice{LastVersion: r.Int(), Events: r.Events()}
	if len(r.Buf) > 0 {
		slice.Start = r.Int()
	}
	for i := range slice.Events {
		slice.Events[i].Partition = p.Number()
	}
	return slice, checkResponse(r, node)
}

func (s *Store) handleRead(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id := record.Partition(r.Int())
	request := ReadRequest{Key: r.Bytes(), From: r.Int(), Limit: int(r.Int()), Backward: r.Bool()}
	if until := r.Int(); until >= 0 {
		request.Until = time.UnixMilli(until)
	}
	request.MinVersion = r.Int()
	timeout, wait := r.Timeout(), time.Duration(0)
	if len(r.Buf) > 0 {
		wait = time.Duration(r.Int()) * time.Millisecond
	}
	if r.Invalid || request.Limit < 1 || request.Limit > MaxReadEvents {
		return fmt.Errorf("malformed read request: %w", apierr.ErrInvalidRequest)
	}
	request.Reserve = s.checkForwardable
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		slice, err := s.readLocal(patience.For(ctx, wait), p, &request)
		if err != nil {
			return err
		}
		w.Int(slice.LastVersion)
		w.Events(slice.Events)
		if slice.Start > 0 {
			w.Int(slice.Start)
		}
		return s.checkForwardable(len(*w))
	})
}

// checkForwardable returns an error for an event that does not fit into a message between nodes.
func (s *Store) checkForwardable(bytes int) error {
	if bytes > rpc.MaxBytes {
		return fmt.Errorf("event of %d bytes, read it from its leader, node %d: %w", bytes, s.config.Node, apierr.ErrMessageTooLarge)
	}
	return nil
}
