package survey

import (
	"maps"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// backfillProbes count the streams of one partition that have yet to take a backfill. Each probe has all streams
// so far, and whether they are done.
type backfillProbes map[*deploy.Probe]map[string]bool

func newBackfillProbes(probes []*deploy.Probe) backfillProbes {
	b := backfillProbes{}
	for _, p := range probes {
		if p.Fact == deploy.Unfilled {
			b[p] = map[string]bool{}
		}
	}
	return b
}

func (b backfillProbes) visit(r *client.Record) {
	if len(b) == 0 || len(r.Key) == 0 {
		return
	}
	cause, _ := r.LastHeader(event.HeaderCausation)
	marker, isMarker := r.Truncation()
	isErased := r.Erased() || isMarker && marker.Erase && marker.Before > 0
	for p, done := range b {
		if !done[string(r.Key)] {
			done[string(r.Key)] = isErased || string(cause) == outbox.BackfillID(p.Effect)
		}
	}
}

// count adds the streams that remain at the end of a partition to the probes.
func (b backfillProbes) count() {
	for p, done := range b {
		for _, stream := range slices.Sorted(maps.Keys(done)) {
			if !done[stream] {
				p.Add(1, stream)
			}
		}
		clear(done)
	}
}
