package framework

import (
	"context"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/timers"
)

// timerInputs tells the timers how far the inputs are. It implements timers.Inputs.
type timerInputs struct{ *inputLoop }

func (l timerInputs) Mark(ctx context.Context) *timers.Mark {
	m, topics := &timers.Mark{At: l.now()}, l.topics.inputs()
	limited, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	err := l.topics.checkMissing(limited)
	if err == nil && len(topics) > 0 {
		m.End, err = l.client.EndOffsets(limited, topics...)
	}
	// A term that has begun in the meantime may have found a missing topic.
	if err != nil || len(topics) != len(l.topics.inputs()) {
		_ = sleep.For(ctx, retryBackoff) // The reader of the inputs, or the start of the term, reports the failure.
		return nil
	}
	return m
}

func (l timerInputs) Partition(stream string) (int32, bool) {
	t := l.owner.term.Load()
	if t.partitions == 0 {
		return 0, false
	}
	return client.PartitionOf(stream, t.partitions), true
}

func (l timerInputs) Reached(partition int32, m *timers.Mark) time.Time {
	switch t := l.owner.term.Load(); {
	case len(m.End) == 0:
		return m.At
	case t.topicIDs == nil:
	case !t.owned[partition]:
		if l.ownerHasDecided(t, partition, m.End) {
			return m.At
		}
	default:
		slowest, isBehind := t.inputs.Slowest(t.aligned.Load().with(m.End.Clone(), 0))
		// A crowded loop cannot reach the end before some timers have fired. It has to trust that times ascend in a partition.
		if !isBehind || l.isCrowded() && slowest.Time.After(m.At) {
			return m.At
		}
		if l.isCrowded() {
			return slowest.Time
		}
	}
	if l.now().Sub(m.At) > 2*maxLag {
		l.notices.reportStall("timers wait for the inputs up to " + m.End.String() + ", which a backlog or an open transaction holds up")
	}
	return time.Time{}
}

// ownerHasDecided reports whether the checkpoints of another instance's partition have passed some offsets. They do not
// say which stream a parked input belongs to, so it counts for all.
func (l timerInputs) ownerHasDecided(t *term, partition int32, end client.Offsets) bool {
	for _, r := range l.shared.tracked() {
		of := checkpoints.Track{Partition: partition, Reaction: r}
		c, _ := l.shared.logged(t, of)
		if !c.Resume(nil).Includes(of.Restrict(end)) {
			return false
		}
	}
	return true
}
