package broker

import (
	"fmt"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Raft commits a batch on a majority of the replicas. With a larger min.insync.replicas, a batch with acks=all is refused
// while fewer replicas are in sync, and is otherwise answered once that many have it on disk. Readers see it when it is
// committed. TopicOptions.MinInsyncReplicas is 0 on all other topics, which pay for none of this.

const (
	// replicaCheckInterval is how often waiting batches are looked at when no follower reports progress.
	replicaCheckInterval = 100 * time.Millisecond
	// maxReplicaWaits bounds the batches of a shard that wait. Their records are stored and no longer in memory.
	maxReplicaWaits = 1 << 16
	// unenforcedWarningInterval is how often a topic's value that is not enforced is logged.
	unenforcedWarningInterval = time.Hour
	// maxUnenforcedTopics bounds the topics whose last warning is remembered.
	maxUnenforcedTopics = 10_000
)

// requiredReplicas returns how many replicas must have a batch of this partition before it is answered, 0 for a majority. It is
// called only for topics that ask for more than that.
func (p *Partition) requiredReplicas() (int, error) {
	options, s := &p.topic.Options, p.state.shard
	if !options.MinInsyncEnforced {
		s.broker.unenforced.warn(s.broker, p.topic)
		return 0, nil
	}
	inSync, leads := s.broker.replicas.CountInSync(s.id)
	if leads && inSync < options.MinInsyncReplicas {
		return 0, fmt.Errorf("%d replicas are in sync, min.insync.replicas of topic %q is %d: %w",
			inSync, p.topic.Name, options.MinInsyncReplicas, apierr.ErrNotEnoughReplicas)
	}
	return options.MinInsyncReplicas, nil
}

// replicaWaits are the batches of a shard that are committed and wait for more replicas.
type replicaWaits struct {
	mu      sync.Mutex // guards waiting and running
	waiting []replicaWait
	running bool
	wake    chan struct{} // receives a value when the shard's role has changed
}

type replicaWait struct {
	item  sequencerItem
	index record.Index
}

// answerWhenReplicated answers a committed batch when enough replicas have it. What is applied here now includes the batch, also
// one that was recognized as a repetition.
func (s *shard) answerWhenReplicated(it *sequencerItem) {
	w := &s.replicaWaits
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.waiting) == maxReplicaWaits {
		it.respond(fmt.Errorf("%d batches wait already: %w", maxReplicaWaits, apierr.ErrNotEnoughReplicasAfterAppend))
		return
	}
	w.waiting = append(w.waiting, replicaWait{*it, s.machine.Applied()})
	if !w.running {
		w.running = true
		s.running.Go(s.runReplicaWaits) // ends when no batch waits, at close at the latest
	}
}

func (s *shard) runReplicaWaits() {
	ticker := time.NewTicker(replicaCheckInterval)
	defer ticker.Stop()
	for everything := true; s.answerReplicated(everything); {
		select {
		case <-s.group.FollowerProgressed():
			everything = false
		case <-s.replicaWaits.wake:
			everything = true
		case <-ticker.C:
			everything = true
		}
	}
}

// answerReplicated answers the batches that enough replicas have, or will not get while this node leads. It returns false when
// none is left. Without everything, it looks only at those that followers may have reached: there may be many others.
func (s *shard) answerReplicated(everything bool) bool {
	progress := s.group.FollowerProgress()
	inSync, known := s.broker.replicas.CountInSync(s.id)
	s.mu.Lock()
	leads := s.leading && !s.closed
	s.mu.Unlock()
	w := &s.replicaWaits
	w.mu.Lock()
	defer w.mu.Unlock()
	const leastOthers = 2 // more than a majority are three replicas at least
	if !everything && len(w.waiting) > 0 && (len(progress) < leastOthers || progress[leastOthers-1] < w.waiting[0].index) {
		return true // they wait in the order of their entries
	}
	left := w.waiting[:0]
	for i := range w.waiting {
		wait := &w.waiting[i]
		others := wait.item.replicas - 1 // this node has it
		switch {
		case others <= len(progress) && progress[others-1] >= wait.index:
			wait.item.respond(nil)
		case !leads:
			wait.item.respond(fmt.Errorf("this node no longer leads: %w", apierr.ErrNotEnoughReplicasAfterAppend))
		case known && inSync < wait.item.replicas:
			wait.item.respond(fmt.Errorf("%d replicas are in sync, %d are required: %w", inSync, wait.item.replicas, apierr.ErrNotEnoughReplicasAfterAppend))
		default:
			left = append(left, *wait)
		}
	}
	clear(w.waiting[len(left):])
	w.waiting = left
	w.running = len(left) > 0
	return w.running
}

// onRoleChange makes waiting batches be looked at again.
func (w *replicaWaits) onRoleChange() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// unenforcedTopics remembers when the value of a topic was last reported that an older release has stored. Writes to such a topic
// succeeded with fewer replicas, and continue to until the value is set again.
type unenforcedTopics struct {
	mu     sync.Mutex // guards warned
	warned map[record.TopicID]time.Time
}

func (u *unenforcedTopics) warn(b *Broker, topic *meta.Topic) {
	now := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	if last, ok := u.warned[topic.ID]; ok && now.Sub(last) < unenforcedWarningInterval {
		return
	}
	if u.warned == nil || len(u.warned) >= maxUnenforcedTopics {
		u.warned = map[record.TopicID]time.Time{}
	}
	u.warned[topic.ID] = now
	b.logger.Warn("min.insync.replicas was set by a release that ignored it, so this topic still needs only a majority: set it again to make it count",
		"topic", topic.Name, "min.insync.replicas", topic.Options.MinInsyncReplicas)
}
