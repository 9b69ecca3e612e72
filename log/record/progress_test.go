package record

import (
	"reflect"
	"testing"
)

func TestProgress(t *testing.T) {
	want := Progress{
		Cursor: 7, Cancelled: []Offset{8, 10}, Used: true,
		Waiting: []Waiting{{First: 1, Last: 2, Due: 1 << 41}, {First: 3, Last: 3, Failures: 2, Postponed: true}, {First: 5, Last: 5, Cause: 2}},
	}
	encoded := want.Append(nil)
	got, err := ParseProgress(encoded)
	if err != nil || !reflect.DeepEqual(got, want) || got.First() != 1 || got.End() != 11 {
		t.Errorf("got %+v: %v", got, err)
	}
	for offset, mark := range "x...x.x.x.x." {
		if got.IsSettled(Offset(offset)) != (mark == 'x') {
			t.Errorf("offset %d should be %c", offset, mark)
		}
	}
	for end := range encoded {
		if _, err := ParseProgress(encoded[:end]); err == nil {
			t.Errorf("the first %d bytes pass", end)
		}
	}
	want.Cursor = 5
	if _, err := ParseProgress(want.Append(nil)); err == nil {
		t.Error("a waiting record at the cursor passes")
	}
}
