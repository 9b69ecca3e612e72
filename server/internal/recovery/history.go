package recovery

import (
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// A key identifies a transaction. A producer's transactions are numbered in ascending order.
type key struct {
	producer int64
	number   uint64
}

// A member is a partition or a consumer group that takes part in a transaction.
type member struct {
	isGroup   bool
	partition record.Partition
	group     string
}

// A step is what one command in a shard's log says about a transaction.
type step struct {
	key
	position  record.Position
	ended     bool // the transaction's producer has written all that it will write
	committed bool

	// A step of a member begins or ends the transaction there.
	member member
	first  record.Offset // of the records, if it begins in a partition

	// A step of a coordinator has a state instead.
	id    string
	state *transaction.State
}

// coordinatorStep returns the step that leads to a state of a transactional id.
func coordinatorStep(id string, s *transaction.State, position record.Position) step {
	producer := s.Producer.ID
	if s.Phase != transaction.Empty && s.Phase != transaction.Ongoing {
		producer = s.Marker.ID // The producer may have got a new id at the transaction's end.
	}
	return step{
		key: key{producer, s.Number}, position: position, id: id, state: s,
		ended: s.Phase != transaction.Ongoing, committed: s.Phase.Committed(),
	}
}

// finished returns the newest of the producer's transactions that was over at this step.
func (s *step) finished() uint64 {
	if s.ended || s.number == 0 {
		return s.number
	}
	return s.number - 1
}

// A coverage says how much of a shard's history the log still holds. The cleaner removes whole
// segments, so the absence of a step proves nothing before the last gap.
type coverage struct {
	from record.Position // of the first entry after the last gap; 0 without a gap
	last record.Index
	end  record.Position // of the last entry
}

// readHistory visits the steps in a shard's log, in order. It calls gap before each entry that
// follows removed ones.
func (r *repair) readHistory(shard record.Shard, visit func(step), gap func()) (coverage, error) {
	var c coverage
	var filter transaction.RecordFilter
	err := r.Entries(shard)(func(e replication.Committed) error {
		if e.Index != c.last+1 {
			c.from, filter = e.Position, transaction.RecordFilter{}
			gap()
		}
		c.last, c.end = e.Index, e.Position
		if e.Tail == nil {
			return nil
		}
		footer, err := record.ParseFooter(e.Tail)
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
		_, skipped, err := r.Index.Get(shard, layout.SkippedKey(e.Index))
		if err != nil || skipped || footer.Term != e.Term {
			return err
		}
		for command := range footer.Commands() {
			s, err := parseStep(command, &filter)
			if err != nil {
				return fmt.Errorf("entry %d: %w", e.Index, err)
			}
			if s.position = e.Position; s.number != 0 {
				visit(s)
			}
		}
		return nil
	})
	if err != nil {
		return c, fmt.Errorf("shard %d: %w", shard, err)
	}
	return c, nil
}

// parseStep returns a step with number 0 for a command that says nothing about a transaction.
func parseStep(command record.Command, filter *transaction.RecordFilter) (step, error) {
	switch command.Kind {
	case kinds.CommandBeginTransaction, kinds.CommandEndTransaction:
		b, err := producers.ParseBoundary(command.Kind, command.Body)
		return step{
			key: key{b.ID, b.Number}, member: member{partition: b.Partition}, first: b.Offset,
			ended: command.Kind == kinds.CommandEndTransaction, committed: b.Committed,
		}, err
	case kinds.CommandGroup:
		s, err := group.ParseTransactionRecord(command.Body)
		return groupStep(s), err
	case kinds.CommandTransaction:
		id, state, err := filter.Next(command.Body)
		if state == nil || isRecoveryID(id) {
			return step{}, err
		}
		return coordinatorStep(id, state, 0), nil
	}
	return step{}, nil
}

func groupStep(s group.TransactionStep) step {
	return step{
		key: key{s.ProducerID, s.Transaction}, member: member{isGroup: true, group: s.Group}, first: -1,
		ended: s.Ended, committed: s.Committed,
	}
}

// coverToEnd accounts for shards whose newest entries were removed. Only the log's newest segment
// is certain to have all their entries.
func (r *repair) coverToEnd(covered map[record.Shard]coverage) error {
	var newest record.Position
	for _, c := range covered {
		newest = max(newest, c.end)
	}
	number, _ := segment.SplitPosition(newest)
	for shard, c := range covered {
		applied, err := r.Index.Applied(shard)
		if err != nil {
			return err
		}
		if c.last < applied {
			c.from = max(c.from, segment.PositionAt(number, 0))
			covered[shard] = c
		}
	}
	return nil
}
