package transaction

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// A Phase is how far a transactional id's newest transaction has come.
type Phase uint8

// The phases. Numbers are on disk.
const (
	Empty          Phase = iota // there has been none since the producer was initialized
	Ongoing                     // it has partitions or groups
	PrepareCommit               // it will be committed, and its markers are being written
	PrepareAbort                // likewise
	CompleteCommit              // all markers are written
	CompleteAbort
)

// String returns Kafka's name of the phase.
func (p Phase) String() string {
	if int(p) < len(phaseNames) {
		return phaseNames[p]
	}
	return "Unknown"
}

var phaseNames = [...]string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}

// isEnding reports whether markers are being written.
func (p Phase) isEnding() bool { return p == PrepareCommit || p == PrepareAbort }

// Committed reports whether the transaction is or will be committed.
func (p Phase) Committed() bool { return p == PrepareCommit || p == CompleteCommit }

// A Producer is one instance of a producer. A newer one has a higher epoch or another id.
type Producer struct {
	ID    int64
	Epoch int16
}

// NoProducer stands for a producer that has no id yet.
var NoProducer = Producer{-1, -1}

// maxEpoch is the last epoch that a producer gets. The next one only fences it.
const maxEpoch = math.MaxInt16 - 1

// next returns what replaces the producer, which may need a new id.
func (p Producer) next(newID func() (int64, error)) (Producer, error) {
	if p.Epoch < maxEpoch {
		return Producer{p.ID, p.Epoch + 1}, nil
	}
	id, err := newID()
	return Producer{id, 0}, err
}

// fenced returns the producer with an epoch that nobody else has.
func (p Producer) fenced() Producer { return Producer{p.ID, p.Epoch + 1} }

// A State is all that is known of a transactional id. It is immutable.
type State struct {
	Producer Producer // that may use the id
	// Previous was replaced by Producer at its own request. If it asks again, it has missed the answer.
	Previous Producer
	Timeout  time.Duration

	Phase      Phase
	Number     uint64             // of the newest transaction, counted from 1
	Marker     Producer           // in the markers of a transaction that ends
	Partitions []record.Partition // that the transaction has written to, sorted
	Groups     []string           // with offsets in the transaction, sorted
	Started    int64              // ms since 1970
	Updated    int64              // likewise

	revision uint64 // counts the changes
}

// A change makes a new state. It gets nil for an unknown id, and returns nil if nothing changes.
type change func(current *State) (*State, error)

// initProducer gives the id to a producer. One that has used it before names itself; any other is fenced.
func initProducer(producer Producer, timeout time.Duration, now int64, newID func() (int64, error)) change {
	return func(current *State) (*State, error) {
		if current == nil {
			id, err := newID()
			return &State{Producer: Producer{id, 0}, Previous: NoProducer, Marker: NoProducer, Timeout: timeout, Updated: now}, err
		}
		again := producer.ID >= 0 && producer == current.Previous
		if producer.ID >= 0 && producer != current.Producer && (!again || current.Phase == Ongoing) {
			return nil, fmt.Errorf("epoch %d, the newest is %d: %w", producer.Epoch, current.Producer.Epoch, apierr.ErrProducerFenced)
		}
		next := *current
		switch {
		case current.Phase.isEnding():
			return nil, apierr.ErrConcurrentTransactions
		case current.Phase == Ongoing:
			next.abort(producer, now)
			return &next, nil
		case again:
			return nil, nil
		}
		var err error
		next.Producer, err = current.Producer.next(newID)
		next.Previous, next.Timeout, next.Phase, next.Updated = producer, timeout, Empty, now
		return &next, err
	}
}

// abort begins to abort the transaction and fences its producer. previous may go on with the new epoch once it has asked.
func (s *State) abort(previous Producer, now int64) {
	s.Producer = s.Producer.fenced()
	s.Previous, s.Marker, s.Phase, s.Updated = previous, s.Producer, PrepareAbort, now
	if s.Producer.Epoch > maxEpoch { // which nobody gets
		s.Previous = NoProducer
	}
}

// timeOut aborts a transaction that has taken too long.
func timeOut(number uint64, now int64) change {
	return func(current *State) (*State, error) {
		if current == nil || current.Phase != Ongoing || current.Number != number {
			return nil, nil
		}
		next := *current
		next.abort(current.Producer, now)
		return &next, nil
	}
}

// check returns an error unless the producer may use the id.
func (s *State) check(producer Producer) error {
	switch {
	case s == nil || s.Producer.ID != producer.ID:
		return fmt.Errorf("producer %d does not use the transactional id: %w", producer.ID, apierr.ErrInvalidProducerIDMapping)
	case s.Producer.Epoch != producer.Epoch:
		return fmt.Errorf("epoch %d, the newest is %d: %w", producer.Epoch, s.Producer.Epoch, apierr.ErrProducerFenced)
	}
	return nil
}

// Members are what belongs to a transaction.
type Members struct {
	Partitions []record.Partition
	Groups     []string
}

// add adds partitions and groups to the producer's transaction, and begins one if there is none.
func add(producer Producer, members Members, now int64) change {
	return func(current *State) (*State, error) {
		if err := current.check(producer); err != nil {
			return nil, err
		}
		if current.Phase.isEnding() {
			return nil, apierr.ErrConcurrentTransactions
		}
		if current.has(members) {
			return nil, nil
		}
		next := *current
		if current.Phase != Ongoing {
			next.Phase, next.Partitions, next.Groups, next.Started = Ongoing, nil, nil, now
			next.Number++
		}
		next.Partitions, next.Groups = union(next.Partitions, members.Partitions), union(next.Groups, members.Groups)
		next.Updated = now
		return &next, nil
	}
}

// verify returns an error unless partitions and groups belong to the producer's transaction.
func verify(producer Producer, members Members) change {
	return func(current *State) (*State, error) {
		switch err := current.check(producer); {
		case err != nil:
			return nil, err
		case current.Phase.isEnding():
			return nil, apierr.ErrConcurrentTransactions
		case !current.has(members):
			return nil, fmt.Errorf("not a part of the transaction: %w", apierr.ErrTransactionAbortable)
		}
		return nil, nil
	}
}

// has reports whether the ongoing transaction has all members.
func (s *State) has(members Members) bool {
	return s.Phase == Ongoing && containsAll(s.Partitions, members.Partitions) && containsAll(s.Groups, members.Groups)
}

// end begins to commit or abort the producer's transaction. Since KIP-890 a producer gets another epoch then (renew), so that nothing that
// was sent before can become a part of its next transaction.
func end(producer Producer, commit, renew bool, now int64, newID func() (int64, error)) change {
	return func(current *State) (*State, error) {
		if current != nil && (current.Phase.isEnding() || current.Phase >= CompleteCommit) {
			// Maybe the same request again, the answer to which was lost.
			if renew && producer.ID >= 0 && producer == current.Previous || !renew && producer == current.Producer {
				switch {
				case current.Phase.Committed() != commit:
					return nil, fmt.Errorf("the transaction has ended otherwise: %w", apierr.ErrInvalidTransaction)
				case current.Phase.isEnding():
					return nil, apierr.ErrConcurrentTransactions
				}
				return nil, nil
			}
		}
		switch err := current.check(producer); {
		case err != nil:
			return nil, err
		case current.Phase.isEnding():
			return nil, apierr.ErrConcurrentTransactions
		case current.Phase != Ongoing && (commit || !renew):
			return nil, fmt.Errorf("there is no transaction to end: %w", apierr.ErrInvalidTransaction)
		}
		next := *current
		next.Marker, next.Updated = producer, now
		if renew {
			var err error
			if next.Producer, err = producer.next(newID); err != nil {
				return nil, err
			}
			next.Previous, next.Marker = producer, producer.fenced()
		}
		switch {
		case commit:
			next.Phase = PrepareCommit
		case current.Phase == Ongoing:
			next.Phase = PrepareAbort
		default: // the producer aborts what it never began
			next.Phase = CompleteAbort
		}
		return &next, nil
	}
}

// complete notes that all markers of a transaction are written.
func complete(number uint64, now int64) change {
	return func(current *State) (*State, error) {
		if current == nil || !current.Phase.isEnding() || current.Number != number {
			return nil, nil
		}
		next := *current
		next.Partitions, next.Groups, next.Updated = nil, nil, now
		next.Phase = CompleteAbort
		if current.Phase == PrepareCommit {
			next.Phase = CompleteCommit
		}
		return &next, nil
	}
}

// union returns a sorted list with the elements of both. a is sorted and stays as it is.
func union[T interface {
	~uint32 | ~string
}](a, b []T) []T {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

func containsAll[T interface {
	~uint32 | ~string
}](sorted, wanted []T) bool {
	for _, w := range wanted {
		if _, ok := slices.BinarySearch(sorted, w); !ok {
			return false
		}
	}
	return true
}

// IsPhase reports whether a phase has this name.
func IsPhase(name string) bool { return slices.Contains(phaseNames[:], name) }
