// Package rpc encodes the calls by which a node forwards work to another one, usually to the leader
// of a partition. Package replication carries the bytes, and internal/kinds numbers the calls.
//
// A message is a sequence of varints and length-prefixed byte strings. A response starts with a
// status byte, so that the errors of internal/apierr keep their identity across nodes. Nodes of
// different releases exchange these messages: never change a released encoding.
package rpc

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/replication/transport"
)

// MaxBytes bounds a message. It leaves room for the transport's own header.
const MaxBytes = 4<<20 - 1<<10

// A Transport carries calls between nodes. It is implemented by replication.Node.
type Transport interface {
	Call(ctx context.Context, node int32, kind uint8, request []byte) ([]byte, error)
	Handle(kind uint8, handler func(ctx context.Context, from int32, request []byte) ([]byte, error))
}

// ErrConnectionLost means that a request was sent and its response was lost. It wraps
// apierr.ErrTimedOut, because the call may have been carried out.
var ErrConnectionLost = fmt.Errorf("connection lost: %w", apierr.ErrTimedOut)

// Send sends a request to another node and returns the response undecoded. Its error wraps
// apierr.ErrLeaderNotAvailable if the request has not left this node, so that it is safe to repeat.
// Any other error wraps apierr.ErrTimedOut, because the outcome is unknown.
func Send(ctx context.Context, via Transport, node int32, kind uint8, request []byte) ([]byte, error) {
	response, err := via.Call(ctx, node, kind, request)
	outcome := apierr.ErrTimedOut
	switch {
	case err == nil:
		return response, nil
	case errors.Is(err, transport.ErrNotSent):
		outcome = apierr.ErrLeaderNotAvailable
	case errors.Is(err, replication.ErrUnreachable):
		outcome = ErrConnectionLost
	}
	return nil, fmt.Errorf("node %d: %w: %w", node, outcome, err)
}

// Call sends a request to another node and returns a reader of the result, or else the error of the
// handler or of Send.
func Call(ctx context.Context, transport Transport, node int32, kind uint8, request Writer) (*Reader, error) {
	response, err := Send(ctx, transport, node, kind, request)
	if err != nil {
		return nil, err
	}
	if err := decodeError(response); err != nil {
		return nil, err
	}
	return NewReader(response[1:]), nil
}

// CallNew is Call for a kind that earlier releases do not know. If the node runs one of them, the
// error wraps apierr.ErrUnsupported, and the call had no effect.
func CallNew(ctx context.Context, via Transport, node int32, kind uint8, request Writer) (*Reader, error) {
	r, err := Call(ctx, via, node, kind, request)
	if errors.Is(err, transport.ErrNoCall) {
		return nil, fmt.Errorf("node %d runs an older release; upgrade it first: %w", node, apierr.ErrUnsupported)
	}
	return r, err
}

// A Handler reads a request and appends the result to response. If it returns an error, the caller
// gets that error instead.
type Handler func(ctx context.Context, request *Reader, response *Writer) error

// Handle registers the handler of a call kind. It must be called before the transport starts.
func Handle(transport Transport, kind uint8, handler Handler) {
	transport.Handle(kind, func(ctx context.Context, _ int32, request []byte) ([]byte, error) {
		response := Writer{statusOK}
		if err := handler(ctx, NewReader(request), &response); err != nil {
			return encodeError(err), nil
		}
		return response, nil
	})
}
