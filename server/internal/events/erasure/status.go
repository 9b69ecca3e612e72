package erasure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// Status is the progress of a stream's erasure.
type Status struct {
	Before       int64   // the versions below it are to be erased; 0 if no erasure was requested
	Done         bool    // no node's data directory holds their bytes
	PendingNodes []int32 // the nodes that may still hold them
	Detail       string  // what the erasure is waiting for
}

// Status returns the status of a stream's erasure. It is current only on the shard's leader.
func (e *Eraser) Status(partition record.Partition, key []byte) (Status, error) {
	l := &e.leader
	// In this order, a request that arrives between the two reads cannot look done.
	start, err := layout.ReadStreamStart(l.Index, l.Shard.ID(), partition, key)
	if err != nil || start.Erased == 0 {
		return Status{}, err
	}
	return l.status(&layout.Erasure{Partition: partition, Key: key, Before: start.Erased})
}

// RecordStatus is Status for a record that is erased by its position. Before is not 0 if it is.
func (e *Eraser) RecordStatus(partition record.Partition, offset record.Offset) (Status, error) {
	l := &e.leader
	r, found, err := layout.ReadErasedRecord(l.Index, l.Shard.ID(), partition, offset)
	if err != nil || !found {
		return Status{}, err
	}
	return l.status(r.Erasure())
}

func (l *leader) status(requested *layout.Erasure) (Status, error) {
	pending, err := layout.ReadErasure(l.Index, l.Shard.ID(), requested)
	if err != nil {
		return Status{}, err
	}
	if pending.Before == 0 {
		return Status{Before: requested.Before, Done: true}, nil
	}
	nodes, detail := l.describe(&pending)
	return Status{Before: pending.Before, PendingNodes: nodes, Detail: detail}, nil
}

func (l *leader) describe(e *layout.Erasure) (nodes []int32, detail string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.Redacted == 0 {
		return slices.Clone(l.Replication.Roster().Nodes()), cmp.Or(l.problem, "rewriting the events without their data")
	}
	var problems []string
	for i, r := range l.reports {
		if r.purged >= e.Redacted {
			continue
		}
		if nodes = append(nodes, l.polled[i]); r.problem != "" {
			problems = append(problems, fmt.Sprintf("node %d: %s", l.polled[i], r.problem))
		}
	}
	if nodes == nil { // There are no reports yet, or they have to be confirmed.
		nodes = slices.Clone(l.Replication.Roster().Nodes())
	}
	return nodes, cmp.Or(strings.Join(problems, "; "), l.problem, l.letterWait, "removing the old copies from the log")
}

// Write appends the status to the response of a kinds.CallErasureStatus.
func (s *Status) Write(w *rpc.Writer) {
	w.Int(s.Before)
	w.Bool(s.Done)
	w.Bytes([]byte(s.Detail))
	w.Int(int64(len(s.PendingNodes)))
	for _, node := range s.PendingNodes {
		w.Int(int64(node))
	}
}

// ReadStatus reads what Status.Write wrote.
func ReadStatus(r *rpc.Reader) (Status, error) {
	s := Status{Before: r.Int(), Done: r.Bool(), Detail: string(r.Bytes())}
	for n := r.Int(); n > 0 && !r.Invalid; n-- {
		s.PendingNodes = append(s.PendingNodes, int32(r.Int()))
	}
	if r.Invalid {
		return Status{}, fmt.Errorf("malformed erasure status: %w", record.ErrCorrupt)
	}
	return s, nil
}
