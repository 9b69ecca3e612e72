package producers

import (
	"errors"
	"math"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

func TestLastSequenceWraps(t *testing.T) {
	for _, c := range []struct{ first, delta, want int32 }{
		{0, 0, 0}, {5, 3, 8}, {math.MaxInt32, 0, math.MaxInt32}, {math.MaxInt32, 1, 0}, {math.MaxInt32 - 2, 5, 2},
	} {
		if got := LastSequence(c.first, c.delta); got != c.want {
			t.Errorf("LastSequence(%d, %d) = %d, want %d", c.first, c.delta, got, c.want)
		}
	}
	p := State{}
	p.Push(0, Batch{First: math.MaxInt32 - 1, Last: math.MaxInt32})
	if _, _, err := p.Check(0, 0, 3); err != nil {
		t.Errorf("sequence 0 after the largest: %v", err)
	}
}

func TestStateRoundTrip(t *testing.T) {
	p := State{Time: 77}
	for i := range int32(9) {
		p.Push(3, Batch{First: i * 10, Last: i*10 + 9, Base: record.Offset(i) * 100})
	}
	got, err := ParseState(p.Append(nil))
	if err != nil || got != p {
		t.Errorf("got %+v, %v, want %+v", got, err, p)
	}
	for cut := range len(p.Append(nil)) {
		if _, err := ParseState(p.Append(nil)[:cut]); !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("%d bytes: %v", cut, err)
		}
	}
}

func TestNewEpochStartsAgainAndFencesTheOldOne(t *testing.T) {
	var p State
	p.Push(0, Batch{First: 0, Last: 4, Base: 10})
	p.Push(1, Batch{First: 0, Last: 1, Base: 15})
	if base, isRepeat, err := p.Check(1, 0, 1); base != 15 || !isRepeat || err != nil {
		t.Errorf("a retry: offset %d, repeated %t, %v", base, isRepeat, err)
	}
	if _, isRepeat, err := p.Check(1, 2, 4); isRepeat || err != nil {
		t.Errorf("the next batch: repeated %t, %v", isRepeat, err)
	}
	if _, _, err := p.Check(0, 5, 5); !errors.Is(err, apierr.ErrInvalidProducerEpoch) {
		t.Errorf("a batch of the old epoch: %v", err)
	}
}
