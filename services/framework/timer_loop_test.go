package framework

import (
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func TestTimersFireOnTime(t *testing.T) {
	withGym(t, func(d *gym) {
		d.must(d.deploy(0, d.release(gymRelease{}), false))
		for _, stream := range []string{"a", "b", "c"} {
			d.command(0, stream, "visit", time.Second)
			time.Sleep(300 * time.Millisecond)
		}
		time.Sleep(2 * time.Second)

		opened, fired := map[string]time.Time{}, 0
		end, err := d.log.EndOffsets(d.t.Context(), "gym")
		d.must(err)
		d.must(d.log.Replay(d.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
			switch eventType, _ := r.Header("ce_type"); string(eventType) {
			case "visited":
				opened[string(r.Key)] = r.Time
			case "reminded":
				fired++
				// Records have their times in whole milliseconds.
				if late := r.Time.Sub(opened[string(r.Key)]) - time.Second; late < -time.Millisecond || late > 100*time.Millisecond {
					d.t.Errorf("the timer of %s fired %v after its time", r.Key, late)
				}
			}
			return nil
		}}))
		if fired != 3 {
			d.t.Errorf("%d of 3 timers have fired", fired)
		}
	})
}
