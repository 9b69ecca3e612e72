package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/apierr"
)

// maxCallBytes bounds a message between nodes, with room for the transport's own.
const maxCallBytes = 4<<20 - 1<<10

// The first byte of every answer. Numbers are part of the protocol between nodes.
const (
	responseOK       byte = 0
	responseConflict byte = 1
	responseOther    byte = 2 // an error without a number: only its text
)

// errorCodes numbers the errors that may come back from another node.
func errorCodes() map[byte]error {
	return map[byte]error{
		10: ErrUnknownTopicOrPartition, 11: ErrNotLeader, 12: ErrTimedOut, 13: ErrMessageTooLarge, 14: ErrCorruptMessage,
		15: ErrInvalidRecord, 16: ErrInvalidTimestamp, 17: ErrPolicyViolation, 18: ErrInvalidRequest, 19: ErrVersionConflict,
		20: ErrNotEventStore, 21: ErrStorage, 22: ErrLeaderNotAvailable, 23: ErrShuttingDown, 24: ErrUnsupportedCompression,
		25: ErrNotEnoughReplicas, 26: ErrNotEnoughReplicasAfterAppend,
		27: ErrNotCoordinator, 28: ErrCoordinatorNotAvailable, 29: ErrConcurrentTransactions, 30: ErrProducerFenced, 31: ErrInvalidProducerIDMapping,
		32: ErrTransactionAbortable, 33: ErrInvalidProducerEpoch, 34: ErrInvalidTransaction,
	}
}

// encodeError makes the response to a call that failed.
func encodeError(err error) []byte {
	if conflict, ok := errors.AsType[*ConflictError](err); ok {
		w := wire{responseConflict}
		w.int(int64(conflict.Expected))
		w.int(conflict.Actual)
		without := len(w)
		if w.events(conflict.Unseen); len(w) > maxCallBytes {
			w = w[:without]
			w.events(nil)
		}
		return w
	}
	for code, known := range errorCodes() {
		if errors.Is(err, known) {
			return append([]byte{code}, err.Error()...)
		}
	}
	return append([]byte{responseOther}, err.Error()...)
}

// decodeError returns the error in the response to a call; with nil, a result follows the first byte.
func decodeError(response []byte) error {
	if len(response) == 0 {
		return fmt.Errorf("empty response from another node: %w", ErrTimedOut)
	}
	switch response[0] {
	case responseOK:
		return nil
	case responseConflict:
		r := wireReader{varint.Reader{Buf: response[1:]}}
		conflict := &ConflictError{Expected: Expected(r.Int()), Actual: r.Int()}
		conflict.Unseen = r.events()
		if r.Invalid {
			return fmt.Errorf("malformed conflict response: %w", ErrVersionConflict)
		}
		return conflict
	}
	if known := errorCodes()[response[0]]; known != nil {
		return &apierr.RemoteError{Text: string(response[1:]), Sentinel: known}
	}
	return fmt.Errorf("response of another node: %s: %w", response[1:], ErrTimedOut)
}

// errConnectionLost says that the other node could not be asked, or that its answer was lost.
var errConnectionLost = fmt.Errorf("connection lost: %w", ErrTimedOut)

// callNode calls another node and returns the result in its response.
func (b *Broker) callNode(ctx context.Context, node int32, kind uint8, request []byte) ([]byte, error) {
	response, err := b.config.Replication.Call(ctx, node, kind, request)
	switch {
	case err == nil:
		if err := decodeError(response); err != nil {
			return nil, err
		}
		return response[1:], nil
	case errors.Is(err, replication.ErrUnreachable):
		return nil, fmt.Errorf("node %d: %w: %w", node, errConnectionLost, err)
	}
	return nil, fmt.Errorf("node %d: %w: %w", node, ErrTimedOut, err)
}

// lookupPartition returns the partition that another node names. One that this node does not know yet is
// ErrLeaderNotAvailable.
func (b *Broker) lookupPartition(id record.Partition) (*Partition, error) {
	view := b.View()
	topic, number := view.Partition(id)
	if topic == nil {
		if view.IsDeleted(id) {
			return nil, ErrUnknownTopicOrPartition
		}
		return nil, ErrLeaderNotAvailable
	}
	return b.PartitionOf(topic, number)
}

// appendStreamRemote asks another node to append: partition u, expected i, milliseconds u, batch.
func (b *Broker) appendStreamRemote(ctx context.Context, node int32, p *Partition, batch []byte, expected Expected) (AppendResult, error) {
	w := make(wire, 0, len(batch)+4*binary.MaxVarintLen64)
	w.int(int64(p.state.id))
	w.int(int64(expected))
	w.int(remainingTimeout(ctx))
	w = append(w, batch...)
	response, err := b.callNode(ctx, node, kinds.CallAppendStream, w)
	if err != nil {
		return AppendResult{}, err
	}
	r := wireReader{varint.Reader{Buf: response}}
	result := AppendResult{
		FirstVersion: r.Int(), LastVersion: r.Int(), Partition: p.number, FirstOffset: record.Offset(r.Int()), Duplicate: r.Int() != 0,
	}
	if r.Invalid {
		return AppendResult{}, fmt.Errorf("malformed response from node %d: %w", node, ErrTimedOut)
	}
	return result, nil
}

func (b *Broker) handleAppendStream(ctx context.Context, _ int32, request []byte) ([]byte, error) {
	r := wireReader{varint.Reader{Buf: request}}
	id, expected, wait := record.Partition(r.Int()), Expected(r.Int()), r.Int()
	if r.Invalid || record.CheckBatch(r.Buf) != nil {
		return encodeError(fmt.Errorf("malformed append request: %w", ErrInvalidRequest)), nil
	}
	p, err := b.lookupPartition(id)
	if err != nil {
		return encodeError(err), nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(wait)*time.Millisecond)
	defer cancel()
	f := b.config.Pool.Get(len(r.Buf))
	defer f.Release()
	copy(f.Bytes(), r.Buf)
	result, err := b.appendStreamLocal(ctx, p, f, expected)
	if err != nil {
		return encodeError(err), nil
	}
	w := wire{responseOK}
	w.int(result.FirstVersion)
	w.int(result.LastVersion)
	w.int(int64(result.FirstOffset))
	w.int(int64(boolByte(result.Duplicate)))
	return w, nil
}

// readStreamRemote asks another node to read a stream.
func (b *Broker) readStreamRemote(ctx context.Context, node int32, p *Partition, request *ReadStreamRequest) (StreamSlice, error) {
	var w wire
	w.int(int64(p.state.id))
	w.bytes(request.Key)
	w.int(request.From)
	w.int(int64(request.Limit))
	w.int(int64(boolByte(request.Backward)))
	until := int64(-1)
	if !request.Until.IsZero() {
		until = request.Until.UnixMilli()
	}
	w.int(until)
	w.int(request.MinVersion)
	w.int(remainingTimeout(ctx))
	response, err := b.callNode(ctx, node, kinds.CallReadStream, w)
	if err != nil {
		return StreamSlice{}, err
	}
	r := wireReader{varint.Reader{Buf: response}}
	slice := StreamSlice{LastVersion: r.Int()}
	slice.Events = r.events()
	if r.Invalid {
		return StreamSlice{}, fmt.Errorf("malformed response from node %d: %w", node, ErrTimedOut)
	}
	for i := range slice.Events {
		slice.Events[i].Partition = p.number
	}
	return slice, nil
}

func (b *Broker) handleReadStream(ctx context.Context, _ int32, request []byte) ([]byte, error) {
	r := wireReader{varint.Reader{Buf: request}}
	id := record.Partition(r.Int())
	read := ReadStreamRequest{Key: r.Bytes(), From: r.Int(), Limit: int(r.Int()), Backward: r.Int() != 0}
	until := r.Int()
	if until >= 0 {
		read.Until = time.UnixMilli(until)
	}
	read.MinVersion = r.Int()
	wait := r.Int()
	if r.Invalid || read.Limit < 1 || read.Limit > MaxReadEvents {
		return encodeError(fmt.Errorf("malformed read request: %w", ErrInvalidRequest)), nil
	}
	p, err := b.lookupPartition(id)
	if err != nil {
		return encodeError(err), nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(wait)*time.Millisecond)
	defer cancel()
	slice, err := b.readStreamLocal(ctx, p, &read)
	if err != nil {
		return encodeError(err), nil
	}
	w := wire{responseOK}
	w.int(slice.LastVersion)
	if w.events(slice.Events); len(w) > maxCallBytes {
		return encodeError(fmt.Errorf("event of %d bytes, read it from its leader, node %d: %w", len(w), b.config.Node, ErrMessageTooLarge)), nil
	}
	return w, nil
}

// wire builds a message between nodes: varints, and bytes after their length.
type wire []byte

func (w *wire) int(v int64) { *w = binary.AppendVarint(*w, v) }

// bytes appends bytes; nil, which means null, has length -1.
func (w *wire) bytes(b []byte) {
	if b == nil {
		w.int(-1)
		return
	}
	w.int(int64(len(b)))
	*w = append(*w, b...)
}

func (w *wire) events(events []StreamEvent) {
	w.int(int64(len(events)))
	for i := range events {
		e := &events[i]
		w.int(e.Version)
		w.int(int64(e.Partition))
		w.int(int64(e.Offset))
		w.int(e.Timestamp)
		w.bytes(e.Value)
		w.int(int64(len(e.Headers)))
		for _, h := range e.Headers {
			w.bytes(h.Key)
			w.bytes(h.Value)
		}
	}
}

// wireReader reads what wire built.
type wireReader struct{ varint.Reader }

func (r *wireReader) events() []StreamEvent {
	count := r.Int()
	if count < 0 || count > int64(len(r.Buf)) {
		r.Invalid = r.Invalid || count != 0
		return nil
	}
	var events []StreamEvent
	for ; count > 0 && !r.Invalid; count-- {
		e := StreamEvent{Version: r.Int(), Partition: int32(r.Int()), Offset: record.Offset(r.Int()), Timestamp: r.Int(), Value: r.Bytes()}
		headers := r.Int()
		if headers < 0 || headers > int64(len(r.Buf)) {
			r.Invalid = true
			break
		}
		for ; headers > 0 && !r.Invalid; headers-- {
			e.Headers = append(e.Headers, record.Header{Key: r.Bytes(), Value: r.Bytes()})
		}
		events = append(events, e)
	}
	return events
}
