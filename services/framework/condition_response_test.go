package framework

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestHandlerGetsTheSentRequest(t *testing.T) {
	withDepot(t, func(d *depot) {
		handled := make(chan int, 100)
		send := func(context.Context, string, int) (bool, error) {
			if d.losesResponses.Load() {
				return false, errors.New("the response was lost")
			}
			return true, nil
		}
		d.must(d.deploy(0, d.release(tariff{from: 9, declare: func(c *Entity[parcel]) {
			Call(c, "bill", func(s parcel) (int, bool) { return s.Round, true }, send, func(d *Decider, _ parcel, _ bool) error {
				handled <- SentRequest[int](d)
				return d.Append(parcelPaid{})
			})
		}}), false))
		d.losesResponses.Store(true)
		d.command(0, "a", "open", nil)
		d.command(0, "a", "open", nil)
		d.settle()
		time.Sleep(time.Second)
		var rounds []int
		for len(handled) > 0 {
			rounds = append(rounds, <-handled)
		}
		if !slices.Equal(slices.Compact(rounds), []int{1, 2}) {
			t.Errorf("the handler got the rounds %v, want 1 and 2", rounds)
		}
	})
}

func TestMisusedSentRequestFailsTheDecision(t *testing.T) {
	for name, d := range map[string]*Decider{
		"no response":  {},
		"another type": {sent: sentRequest{data: []byte("{}"), of: reflect.TypeFor[parcel]()}},
	} {
		SentRequest[parcelRound](d)
		if _, err := d.decision(nil); err == nil {
			t.Errorf("%s: the decision stands", name)
		}
	}
}
