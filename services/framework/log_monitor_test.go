package framework

import (
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func TestWatch(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(int64(seconds), 0) }
	offsets := func(offset int64) client.Offsets { return client.Offsets{"t": {offset}} }
	w := &logMonitor{lastResponse: at(0)}
	ready := func(now int, folded int64) bool {
		err := w.check(at(now), offsets(folded))
		if err != nil && !errors.Is(err, ErrNotReady) {
			t.Error(err)
		}
		return err == nil
	}
	if !ready(5, 0) || ready(6, 0) {
		t.Error("ready although the log has never responded")
	}
	w.recordEnd(at(10), offsets(3), offsets(3))
	if !ready(15, 3) || ready(16, 3) {
		t.Error("ready although the log no longer responds")
	}
	w.recordEnd(at(20), offsets(9), offsets(3))
	w.recordEnd(at(24), offsets(30), offsets(5))
	if got := w.lag(at(24), offsets(5)); got != 4*time.Second {
		t.Errorf("behind by %v", got)
	}
	if w.recordEnd(at(26), offsets(40), offsets(5)); ready(26, 5) {
		t.Error("the state does not follow")
	}
	if !ready(26, 9) || w.lag(at(26), offsets(9)) != 0 {
		t.Error("the state has come to where the log ended 6 s ago")
	}
	// Under a steady load the state always lags a little, but never for long.
	for second := 30; second < 60; second++ {
		w.recordEnd(at(second), offsets(int64(100*second)), offsets(int64(100*second-50)))
		if !ready(second, int64(100*second-50)) {
			t.Fatalf("not ready at %d", second)
		}
	}
}

func TestReadsThatKeepFailing(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(int64(seconds), 0) }
	failure, m := errors.New("unknown topic id"), &logMonitor{}
	for second := 10; second < 30; second++ {
		m.recordEnd(at(second), nil, nil)
		if second < 20 || second == 28 {
			m.recordReadError(at(second), failure)
		}
		want := second > 15 && second <= 21
		if err := m.check(at(second), nil); errors.Is(err, failure) != want || errors.Is(err, ErrNotReady) != want {
			t.Errorf("at %d s: %v", second, err)
		}
	}
}
