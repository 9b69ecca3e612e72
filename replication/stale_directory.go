package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A data directory that was replaced by an older copy as a whole, such as a restored backup or VM snapshot,
// is consistent in itself, so the node cannot detect this. The leader can: it knows which entries each
// follower has acknowledged, and reports the last one whenever a follower connects. A follower that lacks it
// does not become a candidate until it has caught up, and votes only for candidates whose log is at least as
// up to date as that entry.
//
// This keeps elections safe. Raft relies on voters comparing the candidate's log with their own, which
// contains everything they acknowledged. Here, part of that log is missing, and the reported entry (term T,
// index I) takes its place. A candidate whose last entry has term T and index I or higher has all entries of
// that leader up to I. A candidate whose last entry has a later term has the log of a later leader, whose
// election was subject to the same rule. A last entry of an earlier term proves neither, and such a candidate
// is refused. No vote is given twice, because a candidate's term is always later than that of its last entry,
// so it is later than any term in which the lost vote could have been given.

// acknowledgedTimeout limits the call that reports an acknowledged entry to a follower.
const acknowledgedTimeout = 5 * time.Second

// sendAcknowledged reports to a node that has just connected the last entry it acknowledged in each shard
// that this node leads.
func (n *Node) sendAcknowledged(to transport.Peer) {
	for _, g := range n.allGroups() {
		in := g.currentInstance()
		if in == nil {
			continue
		}
		term := in.leaderTerm.Load()
		match := in.transport.Match(to.ServerID())
		if term == 0 || match == 0 {
			continue
		}
		request := append([]byte{byte(g.number)}, to.Incarnation[:]...)
		request = binary.LittleEndian.AppendUint64(request, term)
		ctx, cancel := context.WithTimeout(n.ctx, acknowledgedTimeout)
		_, err := n.endpoint.Call(ctx, to.Node, kinds.CallAcknowledged, binary.LittleEndian.AppendUint64(request, uint64(match)))
		cancel()
		if err != nil {
			g.logger.Debug("send a node its acknowledged entry", "node", to.Node, "error", err)
		}
	}
}

// handleAcknowledged receives the last entry that this node has acknowledged to a leader. The request
// contains the shard (u8), this node's incarnation ([16]byte), the leader's term (u64) and the entry's index
// (u64).
func (n *Node) handleAcknowledged(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 33 {
		return nil, fmt.Errorf("acknowledged entry of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	if [16]byte(request[1:17]) != n.config.Incarnation {
		return nil, fmt.Errorf("wrong incarnation of node %d", n.config.Node)
	}
	in := n.Group(record.Shard(request[0])).currentInstance()
	if in == nil {
		return nil, ErrNotReady
	}
	e := &acknowledgedEntry{term: record.Term(binary.LittleEndian.Uint64(request[17:])), index: record.Index(binary.LittleEndian.Uint64(request[25:]))}
	if in.raft.CurrentTerm() > uint64(e.term) || in.store.hasAcknowledged(e) {
		return nil, nil
	}
	in.group.logger.Error("data directory is an old copy: until it has caught up, the node does not lead and votes only for candidates that have all entries it acknowledged",
		"acknowledged", e.index, "log", in.group.log.Last(), "from", from.Node)
	in.store.acknowledged.Store(e)
	return nil, in.store.stable.Set([]byte(keyAcknowledged), request[17:])
}

// acknowledgedEntry is the last entry that this node acknowledged to the leader of a term and has since lost.
type acknowledgedEntry struct {
	term  record.Term
	index record.Index
}

// loadAcknowledged restores the state that handleAcknowledged stored before a restart.
func (s *logStore) loadAcknowledged() error {
	b, err := s.stable.Get([]byte(keyAcknowledged))
	if err == nil && len(b) == 16 {
		s.acknowledged.Store(&acknowledgedEntry{record.Term(binary.LittleEndian.Uint64(b)), record.Index(binary.LittleEndian.Uint64(b[8:]))})
	}
	return err
}

// hasAcknowledged reports whether this node has the acknowledged entry, or an entry of a later leader, whose
// log contains everything that was committed before.
func (s *logStore) hasAcknowledged(e *acknowledgedEntry) bool {
	if meta := s.snapshots.newest(); meta != nil && (record.Index(meta.Index) >= e.index || record.Term(meta.Term) > e.term) {
		return true
	}
	durable := s.shard.Durable()
	if durable >= e.index {
		return true
	}
	info, err := s.shard.Info(durable)
	return err == nil && info.Term > e.term
}

// refusesVote reports whether this node must refuse its vote to a candidate whose log ends with the given
// entry, even if Raft would grant it.
func (s *logStore) refusesVote(last record.Index, term record.Term) bool {
	if s.diskFailed() { // the vote could not be stored, and granting a pre-vote would only waste a term
		return true
	}
	e := s.acknowledged.Load()
	return e != nil && s.isMissingAcknowledged() && (term < e.term || term == e.term && last < e.index)
}

// isMissingAcknowledged reports whether this node lacks entries that it once acknowledged.
func (s *logStore) isMissingAcknowledged() bool {
	e := s.acknowledged.Load()
	if e == nil || !s.hasAcknowledged(e) {
		return e != nil
	}
	s.acknowledged.CompareAndSwap(e, nil) // caught up; this cannot happen again
	return false
}
