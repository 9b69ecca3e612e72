package history

import (
	"errors"
	"testing"
)

func TestCheck(t *testing.T) {
	old, young := [16]byte{1}, [16]byte{2}
	lineage := Lineage{
		{ID: 10, Ends: map[[16]byte][]int64{old: {5, 9}}},
		{ID: 30, Ends: map[[16]byte][]int64{old: {8, 7, 3}, young: {4}}},
	}
	for _, test := range []struct {
		name      string
		id        ID
		topic     [16]byte
		partition int32
		shared    int64
	}{
		{"the first fork counts", Original, old, 0, 5},
		{"a later fork went back further", Original, old, 1, 7},
		{"a partition that was added later", Original, old, 2, 0},
		{"a topic that was created later", Original, young, 0, 0},
		{"earlier forks do not count", 10, old, 0, 8},
		{"another restore of the same backup", 20, old, 0, 0},
	} {
		if err := lineage.Check(test.id, test.topic, test.partition, test.shared); err != nil {
			t.Errorf("%s: %v", test.name, err)
		}
		if err := lineage.Check(test.id, test.topic, test.partition, test.shared+1); !errors.Is(err, ErrLost) {
			t.Errorf("%s: got %v beyond the shared records", test.name, err)
		}
	}
	if err := errors.Join(lineage.Check(30, young, 0, 1<<60, 1), Lineage{}.Check(Original, old, 0, 1<<60)); err != nil {
		t.Errorf("the present history: %v", err)
	}
	if err := (Lineage{}).Check(10, old, 0, 1); !errors.Is(err, ErrLost) {
		t.Errorf("the original cluster took a position of its copy: %v", err)
	}
}

func TestEarliest(t *testing.T) {
	topic := [16]byte{1}
	lineage := Lineage{{ID: 10, Ends: map[[16]byte][]int64{topic: {5}}}, {ID: 30, Ends: map[[16]byte][]int64{topic: {8}}}}
	for offset, want := range map[int64]ID{5: Original, 6: 10, 8: 10, 9: 30} {
		if got := lineage.Earliest(topic, 0, offset); got != want {
			t.Errorf("offset %d: got history %d, want %d", offset, got, want)
		}
	}
}
