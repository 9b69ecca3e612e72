package framework

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// memberCheckPeriod is the least time between the records of one type that are checked.
const memberCheckPeriod = 100 * time.Millisecond

// A memberCheck compares samples of the records that a reader gets with their Go types. A member that is misspelled,
// or that the writer has given up, would be read as zero. That is only worth a warning, because another
// writer's records may lack any member.
type memberCheck map[reaction]*memberSample

// A memberSample describes the last record of a type that was checked.
type memberSample struct {
	at              time.Time // zero before the first one
	missing, warned []string
}

func (d *Definition) newMemberCheck() memberCheck {
	samples := memberCheck{}
	for _, topic := range slices.Concat(d.Folds, d.Inputs) {
		types := d.sources[topic]
		if t := d.trusted[topic]; t != nil {
			types = t.reactions
		}
		for name := range types {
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
		if !ok || data.declared == nil {
			continue
		}
		missing, hasOthers := missingMembers(data.declared, r.Value)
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

// missingMembers returns the required members of a type that an object lacks, and whether the object has
// one that the type lacks.
func missingMembers(t reflect.Type, object []byte) (missing []string, hasOthers bool) {
	var members map[string]json.RawMessage
	if t.Kind() != reflect.Struct || hasOwnJSON(t) || json.Unmarshal(object, &members) != nil {
		return nil, false
	}
	for _, field := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "-" || name == "" && field.Anonymous {
			continue
		}
		name = cmp.Or(name, field.Name)
		before := len(members)
		maps.DeleteFunc(members, func(member string, _ json.RawMessage) bool { return strings.EqualFold(member, name) })
		if len(members) == before && !strings.Contains(options, "omit") && field.Type.Kind() != reflect.Pointer {
			missing = append(missing, name)
		}
	}
	return missing, len(members) > 0
}
