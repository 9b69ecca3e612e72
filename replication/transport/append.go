package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// AppendEntries implements raft.Transport. It sends a single request or heartbeat and waits for the response.
func (s *Shard) AppendEntries(id raft.ServerID, _ raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if isHeartbeat(request) {
		return s.sendHeartbeat(id, request, response)
	}
	sent := time.Now()
	err := s.appendAndWait(id, request, response)
	if err == nil && response.Success {
		s.setMatch(id, request, sent)
		if len(request.Entries) == MaxAppendEntries {
			request.Entries = s.appendBacklog(id, request).Entries // Raft continues after the entries that its request has on return.
		}
	}
	return err
}

// appendAndWait sends a request outside a pipeline.
func (s *Shard) appendAndWait(id raft.ServerID, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	c, err := s.conn(id, classBulk, connectTimeout)
	if err != nil {
		return err
	}
	responses := make(chan callResult, 1)
	w := newSendWindow(s, c, nil)
	s.send(w, request, func(m *message, err error) {
		if err != nil {
			responses <- callResult{err: err}
			return
		}
		responses <- callResult{header: append([]byte(nil), m.headerBytes...)}
	})
	result := s.waitForLast(w, responses)
	if result.err != nil {
		return result.err
	}
	return parseAppendReply(result.header, response)
}

// waitForLast waits for the response to the last part of a request. The timeout restarts with each part that
// is answered, because a slow connection may need longer than one timeout for a whole window.
func (s *Shard) waitForLast(w *sendWindow, responses <-chan callResult) callResult {
	timeout := s.endpoint.appendTimeout()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case result := <-responses:
			return result
		case <-w.progress:
			timer.Reset(timeout)
		case <-timer.C:
			err := fmt.Errorf("append to node %d after %v: %w", w.conn.peer.Node, timeout, ErrTimeout)
			w.conn.closeWithError(err)
			return callResult{err: err}
		case <-s.stopped:
			return callResult{err: ErrClosed}
		}
	}
}

// alignHeartbeat delays a heartbeat to the next multiple of HeartbeatInterval, so that an idle leader wakes
// up once for all shards and followers instead of once for each.
func (s *Shard) alignHeartbeat() {
	interval := s.config.HeartbeatInterval
	if interval <= 0 {
		return
	}
	since := time.Duration(time.Now().UnixNano()) % interval
	if since < interval*2/5 { // just missed its slot, since Raft's interval is longer than this; send it now
		return
	}
	timer := time.NewTimer(interval - since)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.stopped:
	}
}

// pingTimeoutDivisor is the ratio of the heartbeat timeout to the ping timeout.
const pingTimeoutDivisor = 4

// sendHeartbeat sends a heartbeat. If there is no response in time, the connection is closed, unless the node
// still responds to a ping. In that case its disk is slow: Raft answers the heartbeat once it has stored the
// term.
func (s *Shard) sendHeartbeat(id raft.ServerID, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	s.alignHeartbeat()
	if s.config.DiskStalled() {
		return errStalled
	}
	c, err := s.conn(id, classControl, 0)
	if err != nil {
		return err
	}
	head := make([]byte, appendHeaderBytes)
	putAppendHeader(head, request.Term, 0, 0, 0)
	timeout := s.endpoint.config.Timeout
	b, err := c.roundTrip(header{kind: kindAppend, shard: s.config.Number}, head, timeout, s.stopped)
	if errors.Is(err, ErrTimeout) && !c.ping(timeout/pingTimeoutDivisor, s.stopped) {
		c.closeWithError(err)
	}
	if err != nil {
		return err
	}
	return parseAppendReply(b, response)
}

// send sends a request without copying large payloads. Raft only limits the number of entries in a request, so
// large requests are split into messages of about maxAppendBytes, and the response to the last one counts for
// all. send blocks while the window is full. done is called exactly once.
func (s *Shard) send(w *sendWindow, request *raft.AppendEntriesRequest, done responseFunc) {
	if s.config.DiskStalled() { // followers treat an empty append as a sign of life too
		done(nil, errStalled)
		return
	}
	entries := request.Entries
	previous, previousTerm := request.PrevLogEntry, request.PrevLogTerm
	commit := uint64(s.config.Commit(record.Index(request.LeaderCommitIndex)))
	for {
		if err := w.acquire(); err != nil {
			done(nil, err)
			return
		}
		part, err := s.pinBatch(entries)
		if err != nil {
			w.releaseAfter(done)(nil, err)
			return
		}
		response := done
		if len(part) < len(entries) {
			response = func(*message, error) {} // if a part fails, the last one does not match and fails too
		}
		h := header{kind: kindAppend, shard: s.config.Number, count: uint32(len(part))}
		sendErr := w.conn.sendEntries(h, part, func(head []byte) {
			putAppendHeader(head, request.Term, previous, previousTerm, commit)
		}, w.releaseAfter(response))
		ReleaseAll(part)
		if len(part) == len(entries) {
			return
		}
		if sendErr != nil {
			done(nil, sendErr)
			return
		}
		last := entries[len(part)-1]
		previous, previousTerm = last.Index, last.Term
		entries = entries[len(part):]
	}
}

// pinBatch pins the entries for the next message, at least one if there are any.
func (s *Shard) pinBatch(logs []*raft.Log) ([]Entry, error) {
	part := make([]Entry, 0, len(logs))
	size := 0
	for _, l := range logs {
		e, err := s.config.Pin(record.Index(l.Index), record.Term(l.Term), l.Type)
		if err != nil {
			ReleaseAll(part)
			return nil, fmt.Errorf("pin entry %d of shard %d: %w", l.Index, s.config.Number, err)
		}
		size += paddingAfter(size, len(e.Payload)) + EntryHeaderBytes + len(e.Payload)
		if len(part) > 0 && size > maxAppendBytes {
			ReleaseAll([]Entry{e})
			break
		}
		part = append(part, e)
	}
	return part, nil
}

// sendEntries sends a message with entries. done is called exactly once. An error is passed to done and also
// returned.
func (c *clientConn) sendEntries(h header, entries []Entry, head func([]byte), done responseFunc) error {
	buffers, size, err := entryBuffers(headerBytes+appendHeaderBytes, entries)
	if err != nil {
		done(nil, err)
		return err
	}
	h.id, err = c.addPending(done)
	if err != nil {
		done(nil, err)
		return err
	}
	h.length = uint32(size)
	head(buffers[0][headerBytes:])
	putHeader(buffers[0], h)
	return c.write(buffers) // an error closes the connection, which calls done
}
