package framework

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// A memberCheck compares the first record of each type that a reader gets with its Go type. A
// misspelled or renamed member would be read as zero. That is only worth a warning, because another
// writer's records may lack any member.
type memberCheck map[reaction]bool // the types without a record so far

func (d *Definition) newMemberCheck() memberCheck {
	unseen := memberCheck{}
	for _, topic := range slices.Concat(d.Folds, d.Inputs) {
		types := d.sources[topic]
		if t := d.trusted[topic]; t != nil {
			types = t.reactions
		}
		for name := range types {
			unseen[reaction{Topic: topic, Type: name}] = true
		}
	}
	return unseen
}

func (unseen memberCheck) run(s *env, records []client.Record) {
	for i := 0; i < len(records) && len(unseen) > 0; i++ {
		eventType, _ := records[i].Header(event.HeaderType)
		if records[i].Marker || !unseen[reaction{Topic: records[i].Topic, Type: string(eventType)}] {
			continue
		}
		r := records[i]
		delete(unseen, reaction{Topic: r.Topic, Type: string(eventType)})
		e, _ := s.core.decode(&r) // A record with an error is parked.
		if data, ok := e.Data.(routed); ok && data.declared != nil {
			if name := replacedMember(data.declared, r.Value); name != "" {
				s.logger.Warn("an event lacks a member of its Go type and has others, so the member is zero: check its JSON name",
					"service", s.definition.Name, "topic", r.Topic, "type", e.Type, "member", name)
			}
		}
	}
}

// replacedMember returns a required member of a type that an object lacks, if the object also has
// one that the type lacks.
func replacedMember(t reflect.Type, object []byte) (missing string) {
	var members map[string]json.RawMessage
	if t.Kind() != reflect.Struct || json.Unmarshal(object, &members) != nil {
		return ""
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
			missing = cmp.Or(missing, name)
		}
	}
	if len(members) == 0 {
		return ""
	}
	return missing
}
