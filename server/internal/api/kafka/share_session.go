package kafka

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

var (
	errNoShareSession    = errors.New("the member has no share session on this node")
	errShareSessionEpoch = errors.New("unexpected epoch of the share session")
	errShareSessionLimit = errors.New("the node has too many share sessions; see " + meta.KeyMaxShareSessions)
)

// sharePartitionBytes estimates the memory of a partition in a share session.
const sharePartitionBytes = 128

// A shareSession is a member's fetches from this node, and holds its locks. It ends with the
// connection that opened it, and the records that it has not acknowledged are delivered again. Some
// clients acknowledge on another connection, so all of a user's connections can find it.
type shareSession struct {
	key    shareSessionKey
	worker *queue.Session
	owner  *connection

	epoch      int32                                  // that the next request must have
	partitions map[sharePartition]bool                // that it fetches
	held       map[record.Partition]*broker.Partition // in which it may have locks; nil once it has ended
	reserved   int64                                  // of Server.sessionMemory
}

type shareSessionKey struct {
	group, member string
	principal     access.Principal
}

type sharePartition struct {
	topic record.TopicID
	index int32
}

type shareSessions struct {
	mu    sync.Mutex // guards byKey and the fields of the sessions
	byKey map[shareSessionKey]*shareSession
}

// enterShareSession opens or continues the session of a request. It returns the partitions that the
// session fetches after the changes.
func (r *request) enterShareSession(group, member string, epoch int32, added, forgotten []sharePartition) (*shareSession, []sharePartition, error) {
	if meta.CheckGroupName(group) != nil || meta.CheckGroupName(member) != nil {
		return nil, nil, fmt.Errorf("the group and the member need ids of at most 255 bytes: %w", apierr.ErrInvalidRequest)
	}
	c, server := r.connection, r.connection.server
	key, all := shareSessionKey{group, member, c.client.Principal}, &server.shareSessions
	if epoch == initialEpoch {
		all.mu.Lock()
		old := all.byKey[key]
		all.mu.Unlock()
		server.endShareSession(old, false)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byKey[key]
	switch {
	case epoch == initialEpoch && s == nil && len(all.byKey) >= server.limits.ShareSessions:
		return nil, nil, errShareSessionLimit
	case epoch == initialEpoch && s == nil:
		worker := r.queues().OpenSession(group, fmt.Sprintf("%q %q %q", group, member, key.principal))
		s = &shareSession{key: key, worker: worker, owner: c, partitions: map[sharePartition]bool{}, held: map[record.Partition]*broker.Partition{}}
		all.byKey[key] = s
		c.hasShareSessions = true
	case s == nil:
		return nil, nil, errNoShareSession
	case epoch == finalEpoch:
		return s, nil, nil
	case epoch != s.epoch:
		return nil, nil, errShareSessionEpoch
	}
	added = slices.DeleteFunc(added, func(p sharePartition) bool { return s.partitions[p] })
	if more := int64(len(s.partitions)+len(added))*sharePartitionBytes - s.reserved; more > 0 {
		if !server.sessionMemory.TryAcquire(more) {
			return nil, nil, errShareSessionLimit
		}
		s.reserved += more
	}
	for _, p := range added {
		s.partitions[p] = true
	}
	for _, p := range forgotten {
		delete(s.partitions, p)
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	return s, slices.Collect(maps.Keys(s.partitions)), nil
}

// noteLocks remembers where a session has got records. It reports false if the session has ended.
func (s *Server) noteLocks(session *shareSession, delivered []queue.Delivered) bool {
	s.shareSessions.mu.Lock()
	defer s.shareSessions.mu.Unlock()
	for i := range delivered {
		if d := &delivered[i]; d.Records > 0 && session.held != nil {
			session.held[d.Partition.ID()] = d.Partition
		}
	}
	return session.held != nil
}

// endShareSession ends a session, which may be nil or have ended already, and releases its records.
// The last argument and the result are those of queue.Service.CloseSession.
func (s *Server) endShareSession(session *shareSession, orderly bool) map[*broker.Partition]error {
	if session == nil {
		return nil
	}
	s.shareSessions.mu.Lock()
	held := session.held
	if session.held = nil; held != nil {
		delete(s.shareSessions.byKey, session.key)
		s.sessionMemory.Release(session.reserved)
	}
	s.shareSessions.mu.Unlock()
	if s.ctx.Err() != nil && !orderly { // The node's shutdown is not the fault of the records.
		held = nil
	}
	return s.config.Queues.CloseSession(s.ctx, session.worker, slices.Collect(maps.Values(held)), orderly)
}

// endShareSessions ends the sessions that a connection has opened.
func (c *connection) endShareSessions() {
	if !c.hasShareSessions {
		return
	}
	all := &c.server.shareSessions
	all.mu.Lock()
	owned := slices.DeleteFunc(slices.Collect(maps.Values(all.byKey)), func(s *shareSession) bool { return s.owner != c })
	all.mu.Unlock()
	for _, session := range owned {
		c.server.endShareSession(session, false)
	}
}
