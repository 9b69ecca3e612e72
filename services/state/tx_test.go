package state

import (
	"reflect"
	"strconv"
	"testing"
)

func TestLargeWriteSetsAreNotReused(t *testing.T) {
	for name, enlarge := range map[string]func(*Tx){
		"reserved": func(tx *Tx) { tx.Reserve(1000) },
		"emptied, as by a Bulk": func(tx *Tx) {
			for n := range 1000 {
				tx.set([]byte(strconv.Itoa(n)), nil)
			}
			clear(tx.writes)
		},
	} {
		d := NewScratch()
		first, second := d.Begin(), d.Begin()
		enlarge(first)
		first.set([]byte("k"), nil)
		large := reflect.ValueOf(first.writes).UnsafePointer()
		first.Discard()
		if second.set([]byte("k"), nil); reflect.ValueOf(second.writes).UnsafePointer() == large {
			t.Errorf("the next transaction gets a large map that was %s", name)
		}
	}
}
