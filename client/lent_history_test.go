package client

import (
	"reflect"
	"testing"
	"time"
)

// The loop over the fields also fails for a new field that the comparison lacks.
func TestLentHistoryHidesEveryChangeFromTheNextCommand(t *testing.T) {
	original := func() Event {
		return Event{
			ID: "i", Type: "t", Source: "s", Subject: "u", Time: time.Unix(1, 0), ContentType: "c", Extensions: []Attribute{{"n", "1"}},
			Data: []byte("1"), Version: 1, Offset: 1, Record: []byte("r"), Format: FormatText, Typed: []string{"n"}, Unchecked: true,
		}
	}
	history := []Event{original()}
	lent := lend(history, nil)
	for i := range reflect.TypeFor[Event]().NumField() {
		field := reflect.ValueOf(&lent[0]).Elem().Field(i)
		if field.IsZero() {
			t.Fatalf("the sample lacks field %d", i)
		}
		if field.Kind() == reflect.Slice {
			field = field.Index(0)
		}
		field.SetZero()
		if lent = lend(history, lent); !reflect.DeepEqual(lent, []Event{original()}) {
			t.Errorf("after a change of field %d: %+v", i, lent)
		}
	}
}
