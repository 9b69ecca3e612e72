package progress

import (
	"strconv"
	"testing"

	"github.com/stela-db/stela/client"
)

func input(offset int64) *client.Record { return &client.Record{Topic: "in", Offset: offset} }

func TestWatermarkLeavesOutHoles(t *testing.T) {
	var l Ledger
	l.SetHole(input(1), "a", true)
	l.SetHole(input(2), "", true)
	l.SetHole(input(3), "another", true)
	l.SetHole(input(4), "a", true)
	l.SetHole(input(4), "a", false)
	list := ParseWatermarks(Watermarks{}.With(l.Past(input(5), "a", "p.0", "aaaa")).String())
	for offset, want := range []bool{true, false, false, true, true, true, false} {
		if r := input(int64(offset)); list.Cover(r, "p.0", "aaaa") != want || list.Cover(r, "p.0", "bbbb") || list.Cover(r, "p.1", "aaaa") {
			t.Errorf("%s is wrong about offset %d", list, offset)
		}
	}
}

func TestUnwrittenWatermarks(t *testing.T) {
	var l Ledger
	list := ParseWatermarks("p.0:0:6:aaaa")
	for n := range 2*maxUnwritten + 1 {
		l.SetUnwritten(strconv.Itoa(n), 3, list)
	}
	recent := strconv.Itoa(maxUnwritten)
	if len(l.Unwritten(recent, 3)) != 1 || l.Unwritten(recent, 4) != nil || l.Unwritten("0", 3) != nil {
		t.Error("only recent streams should have watermarks, and only at their version")
	}
	if l.SetUnwritten(recent, 3, nil); l.Unwritten(recent, 3) != nil {
		t.Error("a written watermark still waits")
	}
}
