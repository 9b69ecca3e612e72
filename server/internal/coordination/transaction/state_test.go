package transaction

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// A testID applies changes to the state of one transactional id, one after the other.
type testID struct {
	*testing.T
	state  *State
	lastID int64
}

func (id *testID) newID() (int64, error) {
	id.lastID++
	return id.lastID, nil
}

func (id *testID) apply(what string, c change, want error) {
	id.Helper()
	next, err := c(id.state)
	if !errors.Is(err, want) || want == nil && err != nil {
		id.Fatalf("%s: %v, wanted %v", what, err, want)
	}
	if next != nil && err == nil {
		id.state = next
	}
}

func (id *testID) init(p Producer, want error) Producer {
	id.Helper()
	id.apply("init", initProducer(p, time.Minute, 1, id.newID), want)
	return id.state.Producer
}

func (id *testID) is(phase Phase, producer Producer) {
	id.Helper()
	if id.state.Phase != phase || id.state.Producer != producer {
		id.Fatalf("%s with producer %v, wanted %s with %v", id.state.Phase, id.state.Producer, phase, producer)
	}
}

func TestStates(t *testing.T) {
	members := Members{Partitions: []record.Partition{7, 3}, Groups: []string{"g"}}
	for _, renew := range []bool{false, true} {
		id := &testID{T: t}
		id.apply("add before init", add(Producer{1, 0}, members, 1), apierr.ErrInvalidProducerIDMapping)
		p := id.init(NoProducer, nil)
		id.apply("end of nothing", end(p, true, renew, 1, id.newID), apierr.ErrInvalidTransaction)
		id.apply("verify before add", verify(p, members), apierr.ErrTransactionAbortable)
		id.apply("add", add(p, members, 2), nil)
		id.apply("verify", verify(p, members), nil)
		if s := id.state; s.Number != 1 || !slices.Equal(s.Partitions, []record.Partition{3, 7}) || s.Started != 2 {
			t.Fatalf("%+v", s)
		}
		id.apply("commit", end(p, true, renew, 3, id.newID), nil)
		after := p
		if renew {
			after.Epoch++
		}
		id.is(PrepareCommit, after)
		id.apply("commit again, too early", end(p, true, renew, 3, id.newID), apierr.ErrConcurrentTransactions)
		id.apply("the next one, too early", add(after, members, 3), apierr.ErrConcurrentTransactions)
		id.apply("complete another one", complete(9, 4), nil)
		id.is(PrepareCommit, after)
		id.apply("complete", complete(1, 4), nil)
		id.is(CompleteCommit, after)
		id.apply("commit again", end(p, true, renew, 5, id.newID), nil)
		id.apply("abort what was committed", end(p, false, renew, 5, id.newID), apierr.ErrInvalidTransaction)
		id.is(CompleteCommit, after)

		id.apply("the next one", add(after, members, 6), nil)
		id.init(NoProducer, nil) // aborts it first
		id.is(PrepareAbort, Producer{after.ID, after.Epoch + 1})
		id.apply("the old producer", end(after, true, renew, 7, id.newID), apierr.ErrProducerFenced)
		id.apply("complete", complete(2, 7), nil)
		newer := id.init(NoProducer, nil)
		id.is(Empty, newer)
		id.apply("the old producer", add(after, members, 8), apierr.ErrProducerFenced)
	}
}

// TestTimedOutProducer: with KIP-890 it can abort and go on.
func TestTimedOutProducer(t *testing.T) {
	id := &testID{T: t}
	p := id.init(NoProducer, nil)
	id.apply("add", add(p, Members{Groups: []string{"g"}}, 1), nil)
	id.apply("time out", timeOut(1, 2), nil)
	next := Producer{p.ID, p.Epoch + 1}
	id.is(PrepareAbort, next)
	id.apply("complete", complete(1, 2), nil)
	id.apply("commit", end(p, true, true, 3, id.newID), apierr.ErrInvalidTransaction)
	id.apply("abort", end(p, false, true, 3, id.newID), nil)
	id.is(CompleteAbort, next)
	id.apply("go on", add(next, Members{Groups: []string{"g"}}, 4), nil)
	id.apply("the first form of the protocol fences it", end(p, false, false, 4, id.newID), apierr.ErrProducerFenced)
}

// TestExhaustedEpochs: nobody gets the last epoch, which only fences.
func TestExhaustedEpochs(t *testing.T) {
	id := &testID{T: t}
	random := rand.New(rand.NewPCG(1, 1))
	p := id.init(NoProducer, nil)
	for number := uint64(1); id.lastID < 4; number++ {
		if p.Epoch < 0 || p.Epoch > maxEpoch {
			t.Fatalf("producer %v after %d transactions", p, number)
		}
		id.apply("add", add(p, Members{Groups: []string{"g"}}, 1), nil)
		if random.IntN(100) == 0 {
			id.apply("time out", timeOut(number, 2), nil)
		} else {
			id.apply("end", end(p, true, true, 2, id.newID), nil)
		}
		if m := id.state.Marker; m.ID != p.ID || m.Epoch != p.Epoch+1 {
			t.Fatalf("markers of %v for %v", m, p)
		}
		id.apply("complete", complete(number, 3), nil)
		if p = id.state.Producer; p.Epoch > maxEpoch {
			p = id.init(NoProducer, nil)
		}
	}
}

func TestRecords(t *testing.T) {
	s := &State{
		Producer: Producer{7, 3}, Previous: NoProducer, Marker: Producer{7, 2}, Timeout: time.Minute, Phase: PrepareAbort, Number: 9,
		Partitions: []record.Partition{1, 1 << 31}, Groups: []string{"", "g"}, Started: 5, Updated: 6, revision: 12,
	}
	for _, r := range []stateRecord{{"id", 77, 11, s}, {"", 1, 0, nil}} {
		b := r.append(nil)
		if got, err := parseRecord(b); err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%+v became %+v, %v", r, got, err)
		}
		for cut := range b {
			if got, err := parseRecord(b[:cut]); err == nil && got.next != nil {
				t.Errorf("%d of %d bytes are a record: %+v", cut, len(b), got)
			}
		}
	}
}
