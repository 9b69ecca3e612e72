package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends its commit index only with entries or after a timeout, and cannot be asked to send it
// sooner. For followers with waiting readers, the transport therefore sends an empty append of its
// own. Raft could have sent the same request, so a late one is as harmless as any delayed message.

type committedEntry struct{ index, term uint64 }

// A commitWatcher is a follower that wants to learn of commits at once.
type commitWatcher struct {
	until     time.Time
	announced uint64
	sending   bool // One request at a time covers all commits that happen meanwhile.
}

// AnnounceCommits tells a follower about each commit until the given time.
func (s *Shard) AnnounceCommits(id raft.ServerID, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watchers[id] == nil {
		s.watchers[id] = &commitWatcher{}
	}
	s.watchers[id].until = until
	s.announceCommit()
}

// Committed notes a committed entry of a term in which this node leads.
func (s *Shard) Committed(index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed = committedEntry{index, term}
	s.announceCommit()
}

// committedIn returns the newest entry that was noted in a term, or 0 if a later leadership has begun.
func (s *Shard) committedIn(term uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.committed.term != term {
		return 0
	}
	return s.committed.index
}

// announceCommit sends the newest commit to the watchers that have its entry. The caller holds mu.
func (s *Shard) announceCommit() {
	entry := s.committed
	for id, w := range s.watchers {
		if w.sending || w.announced >= entry.index || uint64(s.progress[id].Match) < entry.index {
			continue
		}
		if time.Now().After(w.until) {
			delete(s.watchers, id)
			continue
		}
		w.sending, w.announced = true, entry.index
		go func() { // ends with the response, a timeout or Stop
			request := raft.AppendEntriesRequest{Term: entry.term, PrevLogEntry: entry.index, PrevLogTerm: entry.term, LeaderCommitIndex: entry.index}
			_ = s.appendAndWait(id, &request, new(raft.AppendEntriesResponse)) // Raft's own next request makes up for a failure.
			s.mu.Lock()
			defer s.mu.Unlock()
			w.sending = false
			s.announceCommit()
		}()
	}
}
