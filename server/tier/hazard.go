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
	var known blob.Findings
	for pause := roundInterval; sleep.For(t.ctx, pause) == nil; pause = hazardInterval {
		ctx, cancel := context.WithTimeout(t.ctx, requestTimeout)
		found, err := blob.Inspect(ctx, t.config.Store)
		if cancel(); err != nil || found == known { // The watcher reports an outage.
			continue
		}
		t.mu.Lock()
		t.findings, known = found, found
		t.mu.Unlock()
		if found.Hazard != "" {
			t.config.Logger.Warn("the tier's bucket has a harmful setting", "problem", found.Hazard)
		}
		if found.Unchecked != "" {
			t.config.Logger.Warn("check a setting of the tier's bucket yourself", "problem", found.Unchecked)
		}
	}
}
