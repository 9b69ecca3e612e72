package framework

import (
	"reflect"
	"sync"
	"sync/atomic"
)

const (
	// maxCopiedBytes is how much JSON the streams of one input may decode in all before they try to share it.
	maxCopiedBytes = 1 << 20
	// trialRuns is how often a handler has to leave its own copy unchanged before further streams share one.
	trialRuns = 16
)

// bindShared is bindInput for a large event with many streams. A copy for each of them would make the cost
// quadratic, so they share one, unless the handler turns out to change its argument.
func bindShared[S, E any](decode func() (E, error), handle func(*Decider, S, E) error) handler[S] {
	var unchanged, changed atomic.Int64
	decodeOnce := sync.OnceValues(decode)
	return func(d *Decider, s S) error {
		shared, err := decodeOnce()
		if err != nil {
			return err
		}
		if unchanged.Load() >= trialRuns && changed.Load() == 0 {
			return handle(d, s, shared)
		}
		own, err := decode()
		if err != nil {
			return err
		}
		err = handle(d, s, own)
		if changed.Load() == 0 && reflect.DeepEqual(own, shared) {
			unchanged.Add(1)
		} else {
			changed.Add(1)
		}
		return err
	}
}
