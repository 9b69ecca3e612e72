package bench

import (
	"strconv"
	"testing"
	"time"
)

// Payments complete in waves of one per call slot. A slow start and end do not change the rate.
func TestSustainedRate(t *testing.T) {
	for _, slots := range []int{paymentCalls, 3 * paymentCalls} {
		l := &orderLoad{completed: map[string]time.Time{}}
		for wave, second := range []int64{0, 5, 6, 7, 8, 9, 10, 11, 12, 30} {
			for slot := range slots {
				l.completed[strconv.Itoa(wave*slots+slot)] = time.Unix(second, 0)
			}
		}
		if got := l.sustainedRate(); got != float64(slots) {
			t.Errorf("%d slots: %v payments a second", slots, got)
		}
	}
}

func TestLongestWaitStartsAtTheChange(t *testing.T) {
	const change = 10
	for _, test := range []struct{ due, completed, want int64 }{{0, 9, 0}, {5, 13, 3}, {12, 16, 4}} {
		l := &orderLoad{
			due:       map[string]time.Time{"a": time.Unix(test.due, 0)},
			completed: map[string]time.Time{"a": time.Unix(test.completed, 0)},
		}
		if got := l.longestWait(time.Unix(change, 0)); got.Seconds() != float64(test.want) {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
