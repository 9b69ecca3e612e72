package bench

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestSettlingOutlastsPeriodicStalls(t *testing.T) {
	for stallsEnd, want := range map[time.Duration]time.Duration{
		0:                minQuietTime,
		21 * time.Second: 20*time.Second + minQuietTime,
		time.Hour:        maxIdleWait,
	} {
		bubble.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitQuiet(t.Context(), func() (bool, error) {
				now := time.Since(start)
				return now < stallsEnd && now%(2*time.Second) == 0, nil
			})
			if took := time.Since(start); err != nil || took != want {
				t.Errorf("with stalls until %v, settling took %v, want %v: %v", stallsEnd, took, want, err)
			}
		})
	}
}
