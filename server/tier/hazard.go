package tier

import (
	"context"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
)

const hazardInterval = time.Minute

// watchHazards reads the bucket's settings until Close.
func (t *Tier) watchHazards() {
	known := ""
	for pause := roundInterval; sleep.For(t.ctx, pause) == nil; pause = hazardInterval {
		ctx, cancel := context.WithTimeout(t.ctx, requestTimeout)
		hazard, err := blob.Hazard(ctx, t.config.Store)
		if cancel(); err != nil || hazard == known { // watchLocation reports an outage.
			continue
		}
		t.mu.Lock()
		t.hazard, known = hazard, hazard
		t.mu.Unlock()
		if hazard != "" {
			t.config.Logger.Warn("the tier's bucket has a harmful setting", "problem", hazard)
		}
	}
}
