package state

import (
	"reflect"
	"strconv"
	"testing"
)

// A pool may drop what it gets, and does so at random under the race detector, so one reuse in many attempts counts.
func TestSmallWriteSetsAreReused(t *testing.T) {
	if !isReused(func(*Tx) {}) {
		t.Error("no transaction gets the set of the one before it")
	}
}

func isReused(enlarge func(*Tx)) bool {
	d := NewScratch()
	for range 100 {
		first, second := d.Begin(), d.Begin()
		enlarge(first)
		first.set([]byte("k"), nil)
		used := reflect.ValueOf(first.writes).UnsafePointer()
		first.Discard()
		if second.set([]byte("k"), nil); reflect.ValueOf(second.writes).UnsafePointer() == used {
			return true
		}
	}
	return false
}

func TestLargeWriteSetsAreNotReused(t *testing.T) {
	for name, enlarge := range map[string]func(*Tx){
		"reserved": func(tx *Tx) { tx.Reserve(1000) },
		"emptied, as by a Bulk": func(tx *Tx) {
			for n := range 1000 {
				tx.set([]byte(strconv.Itoa(n)), nil)
			}
			tx.writes.reset()
		},
	} {
		if isReused(enlarge) {
			t.Errorf("the next transaction gets a large set that was %s", name)
		}
	}
}
