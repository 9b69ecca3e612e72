package framework

import (
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// memberCheckPeriod is the least time between the records of one type that are checked.
const memberCheckPeriod = 100 * time.Millisecond

// A memberCheck compares samples of the records that a read model gets with their Go types. A member that is misspelled,
// or that the writer has given up, is read as zero. That is only worth a warning, because a corrected release folds
// the rows again. A reaction's decision is final, so On parks such a record.
type memberCheck map[reaction]*memberSample

// A memberSample describes the last record of a type that was checked.
type memberSample struct {
	at              time.Time // zero before the first one
	missing, warned []string
}

func (d *Definition) newMemberCheck() memberCheck {
	samples := memberCheck{}
	for _, topic := range d.Folds {
		for name := range d.sources[topic] {
			samples[reaction{Topic: topic, Type: name}] = &memberSample{}
		}
	}
	return samples
}

func (samples memberCheck) run(s *env, records []client.Record) {
	for i := 0; i < len(records) && len(samples) > 0; i++ {
		eventType, _ := records[i].LastHeader(event.HeaderType)
		last := samples[reaction{Topic: records[i].Topic, Type: string(eventType)}]
		if last == nil || records[i].Marker || records[i].Time.Sub(last.at) < memberCheckPeriod {
			continue
		}
		r := records[i]
		e, _ := s.core.decode(&r) // A record with an error is parked.
		data, ok := e.Data.(routed)
		if !ok || data.layout == nil {
			continue
		}
		missing, hasOthers := data.layout.Missing(r.Value)
		for _, name := range missing {
			if isFirst := last.at.IsZero(); (hasOthers || !isFirst) && !slices.Contains(last.missing, name) && !slices.Contains(last.warned, name) {
				last.warned = append(last.warned, name)
				s.logger.Warn("an event lacks a member of its Go type, so the member is zero: check its JSON name and its writer, or tag it with omitempty",
					"service", s.definition.Name, "topic", r.Topic, "type", e.Type, "member", name)
			}
		}
		last.at, last.missing = r.Time, missing
	}
}
