package framework

import (
	"strings"

	"github.com/stela-db/stela/services/framework/internal/deploy"
)

// reportAbandoned logs and counts the calls and timers that erasures have ended since its last run. The fold cannot do
// that itself, because it may run several times for one record.
func (e *env) reportAbandoned() {
	e.core.abandoned.Range(func(stream, value any) bool {
		e.core.abandoned.Delete(stream)
		for effect, count := range value.(map[string]int) {
			item := deploy.ParseEffect(effect)
			if item.Kind == deploy.Call {
				e.counts.discardedCalls.Add(int64(count))
			}
			e.logger.Warn("an erasure has ended what was pending in its stream", "service", e.definition.Name, "stream", stream,
				"effect", strings.Replace(effect, ":", " ", 1), "count", count)
		}
		return true
	})
}
