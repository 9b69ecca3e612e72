package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// requestQueueLength is how many requests the active controller queues. Callers beyond that wait for room.
	requestQueueLength = 1024
	// maxRequestBatch is how many requests, and maxRequestBatchBytes about how many bytes of records, go into one entry.
	maxRequestBatch      = 256
	maxRequestBatchBytes = 1 << 20
	// requestTimeout bounds a request whose caller did not say how long it waits.
	requestTimeout = 30 * time.Second
	// retryBackoff is the pause before another attempt, unless metadata or leadership change before.
	retryBackoff = 50 * time.Millisecond
)

// A pendingRequest waits at the active controller.
type pendingRequest struct {
	request  meta.Request
	response chan outcome // has room for the one answer
}

// An outcome is what came of a request.
type outcome struct {
	response meta.Response
	version  uint64 // of the view that has it
	err      error
}

// runRequests takes requests until Close. All that are queued become one entry.
func (c *Controller) runRequests() {
	batch := make([]*pendingRequest, 0, maxRequestBatch)
	for {
		select {
		case <-c.ctx.Done():
			return
		case call := <-c.requests:
			batch = append(batch[:0], call)
		}
		for more := true; more && len(batch) < maxRequestBatch; {
			select {
			case call := <-c.requests:
				batch = append(batch, call)
			default:
				more = false
			}
		}
		for rest := batch; len(rest) > 0; {
			rest = rest[c.handleRequests(rest):]
		}
	}
}

// handleRequests answers some of the requests, at least the first, and returns how many.
func (c *Controller) handleRequests(calls []*pendingRequest) int {
	c.mu.Lock()
	leading, term, fork := c.leading, c.term, c.state.Fork()
	c.mu.Unlock()
	if !leading {
		for _, call := range calls {
			call.response <- outcome{err: apierr.ErrNotController}
		}
		return len(calls)
	}
	fork.SetDataShards(c.config.Replication.Shards())
	var commands []byte
	responses := make([]outcome, 0, len(calls))
	for _, call := range calls {
		if len(commands) > maxRequestBatchBytes {
			break
		}
		records, response, err := fork.Handle(c.config.Clock.Now(), call.request)
		responses = append(responses, outcome{response: response, err: err})
		for _, entry := range records {
			if err := fork.Replay(entry, nil); err != nil {
				panic(fmt.Sprintf("BUG: own metadata record rejected: %v", err))
			}
			commands = record.AppendCommand(commands, kinds.CommandMetadata, entry)
		}
	}
	err := c.replicate(commands, term)
	if errors.Is(err, record.ErrTooLarge) && len(responses) > 1 {
		return c.handleRequests(calls[:1]) // nobody is refused because of the size of others' requests
	}
	if err == nil && len(commands) > 0 {
		c.awaitPropagation(fork.View().Version())
	}
	for i := range responses {
		responses[i].version = fork.View().Version()
		if err != nil {
			responses[i] = outcome{err: err}
		}
		calls[i].response <- responses[i]
	}
	return len(responses)
}

// replicate has commands committed. Without any it verifies that this node still leads, so that the answers are not stale.
func (c *Controller) replicate(commands []byte, term record.Term) error {
	if len(commands) == 0 {
		ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
		defer cancel()
		if err := c.group.VerifyLeader(ctx); err != nil {
			return apierr.ErrNotController
		}
		return nil
	}
	f := c.config.Pool.Get(record.FooterBytes(0, len(commands)))
	record.AppendFooter(f.Bytes()[:0], nil, commands, term)
	proposal, err := c.group.Propose(f, term)
	if err == nil {
		_, err = proposal.Wait()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, record.ErrTooLarge):
		return fmt.Errorf("metadata: %w: %w", apierr.ErrInvalidRequest, err)
	case errors.Is(err, replication.ErrNotLeader), errors.Is(err, replication.ErrSkipped), errors.Is(err, replication.ErrNotReady):
		return apierr.ErrNotController
	default:
		return fmt.Errorf("metadata: %w: %w", apierr.ErrTimedOut, err)
	}
}

// submitLocal queues a request here, when this node leads or did a moment ago.
func (c *Controller) submitLocal(ctx context.Context, request meta.Request) outcome {
	if _, raises := request.(*meta.RaiseLevel); !raises && !c.View().IsAtFloor() {
		return outcome{err: errBelowFloor}
	}
	call := &pendingRequest{request: request, response: make(chan outcome, 1)}
	select {
	case c.requests <- call:
	case <-ctx.Done():
		return outcome{err: apierr.ErrNotController}
	case <-c.ctx.Done():
		return outcome{err: apierr.ErrShuttingDown}
	}
	select {
	case response := <-call.response:
		return response
	case <-ctx.Done():
		return outcome{err: apierr.ErrTimedOut}
	case <-c.ctx.Done():
		return outcome{err: apierr.ErrTimedOut}
	}
}

// Submit brings a request to the active controller, whichever node that is, and returns when this node's view has the outcome.
func (c *Controller) Submit(ctx context.Context, request meta.Request) (meta.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Replication.Stretch(requestTimeout))
	defer cancel()
	var unknown error
	for {
		changed := c.watch()
		answer := c.tryCallLeader(ctx, request)
		if answer.err == nil {
			c.awaitVersion(ctx, answer.version)
			return answer.response, nil
		}
		if !c.isRetriable(request, answer.err) {
			return nil, apierr.KeepUnknown(unknown, answer.err)
		}
		if errors.Is(answer.err, apierr.ErrTimedOut) {
			unknown = answer.err
		}
		retry := time.NewTimer(retryBackoff)
		select {
		case <-changed:
		case <-retry.C:
		case <-ctx.Done():
			retry.Stop()
			return nil, apierr.KeepUnknown(unknown, answer.err)
		case <-c.ctx.Done():
			retry.Stop()
			return nil, apierr.KeepUnknown(unknown, apierr.ErrShuttingDown)
		}
		retry.Stop()
	}
}

func (c *Controller) tryCallLeader(ctx context.Context, request meta.Request) outcome {
	switch leader := c.group.Leader(); {
	case leader.Local:
		if _, err := encodeRequest(request); err != nil { // the limit is the same wherever the leader is
			return outcome{err: err}
		}
		return c.submitLocal(ctx, request)
	case leader.Node >= 0 && leader.Node != c.config.Node:
		return c.forward(ctx, leader.Node, request)
	default:
		return outcome{err: apierr.ErrNotController}
	}
}

// isRetriable reports whether a request may be repeated: nothing was done, or doing it twice does no harm.
func (c *Controller) isRetriable(request meta.Request, err error) bool {
	if errors.Is(err, apierr.ErrNotController) {
		return true
	}
	if !errors.Is(err, apierr.ErrTimedOut) {
		return false
	}
	switch request.(type) {
	case *meta.RegisterBroker, *meta.AllocateProducerIDs, *meta.AlterAccess:
		return true
	default:
		return false
	}
}

// awaitVersion waits until this node's view has a version, or ctx ends: the request has succeeded in either case.
func (c *Controller) awaitVersion(ctx context.Context, version uint64) {
	for {
		changed := c.watch()
		if c.View().Version() >= version {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-c.ctx.Done():
			return
		}
	}
}

// submitAs is Submit with the type of the answer.
func submitAs[R any](ctx context.Context, c *Controller, request meta.Request) (*R, error) {
	response, err := c.Submit(ctx, request)
	if err != nil {
		return nil, err
	}
	typed, ok := response.(*R)
	if !ok {
		return nil, fmt.Errorf("metadata responded to %T with %T: %w", request, response, apierr.ErrInvalidRequest)
	}
	return typed, nil
}
