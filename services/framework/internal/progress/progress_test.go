package progress

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestTracker(t *testing.T) {
	tr := NewTracker(client.Offsets{"t": {5}})
	at := func(offset int64) time.Time { return time.Unix(offset, 0) }
	want := func(offsets string, oldest int64) {
		t.Helper()
		got := tr.Checkpoints()
		if got.String() != offsets {
			t.Errorf("offsets %s, want %s", got, offsets)
		}
		if o := tr.Oldest(); (oldest == 0 && !o.IsZero()) || (oldest != 0 && !o.Equal(at(oldest))) {
			t.Errorf("oldest %v, want %d", o, oldest)
		}
	}
	want("t:5", 0)
	for _, offset := range []int64{5, 6, 9} { // 7 and 8 have no record
		tr.Start("t", 0, offset, at(offset))
	}
	want("t:5", 5)
	tr.End("t", 0, 6)
	want("t:5", 5)
	tr.End("t", 0, 5)
	want("t:9", 9)
	tr.End("t", 0, 9)
	want("t:10", 0)
	tr.Start("t", 2, 3, at(3))
	want("t:10,0,3", 3)
}

func TestPosition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPosition(client.Offsets{"t": {3}})
		done := make(chan error, 1)
		go func() { done <- p.AwaitOffsets(t.Context(), client.Offsets{"t": {3, 2}}) }()
		synctest.Wait()
		p.Advance([]client.Record{{Topic: "t", Partition: 1, Offset: 0}})
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("returned early: %v", err)
		default:
		}
		p.Advance([]client.Record{{Topic: "t", Partition: 1, Offset: 1}})
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := p.AwaitOffsets(ctx, client.Offsets{"t": {4}}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func FuzzWatermarks(f *testing.F) {
	f.Add("p.0:1:9:aaaabbbb:3:4 p.0:1:12:aaaa p.0:x:1:aaaa p.0:1:1:abc", int64(5))
	f.Fuzz(func(t *testing.T, text string, offset int64) {
		list := ParseWatermarks(text)
		if again := ParseWatermarks(list.String()); again.String() != list.String() {
			t.Fatalf("%q became %q", list, again)
		}
		for i := 1; i < len(list); i++ {
			if old := &list[i-1]; list[i].includes(old) && old.hasOffset(offset) && !list[i].hasOffset(offset) {
				t.Fatalf("%v replaces %v without offset %d", list[i], old, offset)
			}
		}
	})
}
