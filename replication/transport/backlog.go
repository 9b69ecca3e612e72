package transport

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// backlog yields requests for the entries that follow those of a request, until the shard is stopped.
func (s *Shard) backlog(sent *raft.AppendEntriesRequest) iter.Seq[*raft.AppendEntriesRequest] {
	return func(yield func(*raft.AppendEntriesRequest) bool) {
		last := sent.Entries[len(sent.Entries)-1]
		for entries := range s.config.EntriesAfter(record.Index(last.Index), record.Term(sent.Term)) {
			select {
			case <-s.stopped:
				return
			default:
			}
			if !yield(&raft.AppendEntriesRequest{
				RPCHeader: sent.RPCHeader, Term: sent.Term, PrevLogEntry: last.Index, PrevLogTerm: last.Term, Entries: entries,
				LeaderCommitIndex: max(sent.LeaderCommitIndex, s.committedIn(sent.Term)),
			}) {
				return
			}
			last = entries[len(entries)-1]
		}
	}
}

// appendBacklog sends the entries that follow an accepted request through a window, and returns the last
// request that was accepted. Raft starts a pipeline only once a follower has caught up, and until then it
// sends MaxAppendEntries per round trip, which may be fewer than the leader appends. Raft's next request
// meets any failure again.
func (s *Shard) appendBacklog(id raft.ServerID, request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	c, err := s.conn(id, classBulk, 0)
	if err != nil {
		return request
	}
	var accepted atomic.Pointer[raft.AppendEntriesRequest]
	accepted.Store(request)
	var failed atomic.Bool
	var lastDone chan callResult
	w := newSendWindow(s, c, nil)
	for next := range s.backlog(request) {
		if failed.Load() {
			break
		}
		done, sent := make(chan callResult, 1), time.Now()
		lastDone = done
		s.send(w, next, func(m *message, err error) {
			var response raft.AppendEntriesResponse
			if err == nil && parseAppendReply(m.headerBytes, &response) == nil && response.Success {
				accepted.Store(next)
				s.setMatch(id, next, sent)
			} else {
				failed.Store(true)
			}
			done <- callResult{}
		})
	}
	if lastDone != nil {
		s.waitForLast(w, lastDone)
	}
	return accepted.Load()
}
