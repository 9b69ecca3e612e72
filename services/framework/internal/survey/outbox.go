package survey

import (
	"maps"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

func isAboutOutbox(p *deploy.Probe) bool { return p.Fact == deploy.Pending || p.Fact == deploy.Unfit }

// outboxProbes count the pending calls and timers of one partition. They need no fold, so an event that the
// release would park hides nothing from them.
type outboxProbes struct {
	probes []*deploy.Probe
	fits   func(effect string, data []byte) bool
	// matches has the probes that each pending start counts for, by stream and key.
	matches map[string]map[string][]*deploy.Probe
}

func (o *outboxProbes) visit(r *client.Record) {
	if len(o.probes) == 0 {
		return
	}
	if marker, ok := r.Truncation(); ok && marker.Erase && marker.Before > 0 { // That ends the stream.
		delete(o.matches, string(r.Key))
	}
	if !outbox.IsRecord(r) {
		return
	}
	changes, _ := outbox.Decode(r.Value) // An instance parks a record that cannot be decoded.
	for i := range changes {
		o.apply(string(r.Key), &changes[i])
	}
}

func (o *outboxProbes) apply(stream string, c *outbox.Change) {
	pending := o.matches[stream]
	if c.Op == outbox.Cancel || c.Op == outbox.End {
		if delete(pending, c.Key); len(pending) == 0 {
			delete(o.matches, stream)
		}
	}
	for _, p := range o.probes {
		if c.Op == outbox.Start && p.Effect == c.Effect && (p.Fact == deploy.Pending || !o.fits(c.Effect, c.Data)) {
			if pending == nil {
				pending = map[string][]*deploy.Probe{}
			}
			pending[c.Key], o.matches[stream] = append(pending[c.Key], p), pending
		}
	}
}

// count adds what is pending at the end of a partition to the probes.
func (o *outboxProbes) count() {
	for _, stream := range slices.Sorted(maps.Keys(o.matches)) {
		for _, probes := range o.matches[stream] {
			for _, p := range probes {
				p.Add(1, stream)
			}
		}
	}
	clear(o.matches)
}
