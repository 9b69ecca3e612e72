package registry

import (
	"slices"

	"github.com/stela-db/stela/server/internal/security/access"
)

// A soft deletion hides versions, and their schemas stay readable by id. Only such versions can be deleted permanently.

func (r *Registry) deleteSubject(q *Request) (any, error) {
	subject, permanent := q.subject(), q.flag("permanent")
	return r.delete(q, func(s *state, all []*version) (decision, error) {
		targets := live(all)
		switch {
		case permanent && len(targets) > 0:
			return decision{}, errorf(codeSubjectNotDeleted, "subject %.200q must be deleted without permanent=true first", subject)
		case permanent:
			targets = all
		case len(targets) == 0:
			return decision{}, errorf(codeSubjectDeleted, "subject %.200q is already deleted; add permanent=true to delete it permanently", subject)
		}
		if err := q.checkUnreferenced(s, targets); err != nil {
			return decision{}, err
		}
		var numbers []int32
		for _, v := range targets {
			numbers = append(numbers, v.number)
		}
		d := decision{result: numbers, details: map[string]any{"versions": len(numbers)}}
		if marker := (key{Type: typeDeleteSubject, Subject: subject}); permanent {
			d.records = append(s.erase(targets), s.tombstones(marker)...)
		} else {
			d.records = []Record{marker.with(place{subject, last(all).number})}
		}
		config, mode := s.settings(subject)
		if config != nil {
			d.records = append(d.records, s.tombstones(key{Type: typeConfig, Subject: subject})...)
		}
		if mode != "" {
			d.records = append(d.records, s.tombstones(key{Type: typeMode, Subject: subject})...)
		}
		return d, nil
	})
}

func (r *Registry) deleteVersion(q *Request) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	permanent := q.flag("permanent")
	return r.delete(q, func(s *state, all []*version) (decision, error) {
		if number == latest && !permanent {
			all = live(all)
		}
		v := find(all, number)
		switch {
		case v == nil:
			return decision{}, noVersion(q.subject(), q.Variable("version"))
		case permanent && !v.deleted:
			return decision{}, errorf(codeVersionNotDeleted, "%s must be deleted without permanent=true first", v)
		case !permanent && v.deleted:
			return decision{}, errorf(codeVersionDeleted, "%s is already deleted; add permanent=true to delete it permanently", v)
		}
		d := decision{result: v.number, records: []Record{v.asDeleted().record()}, details: map[string]any{"version": v.number, "id": v.id}}
		if permanent {
			d.records = s.erase([]*version{v})
		}
		return d, q.checkUnreferenced(s, []*version{v})
	})
}

// delete has what both deletions share. It calls decide with all versions of the subject.
func (r *Registry) delete(q *Request, decide func(s *state, all []*version) (decision, error)) (any, error) {
	return r.write(q, onSubject(access.Delete, q.subject()), func(s *state) (decision, error) {
		all := s.versions(q.subject())
		if len(all) == 0 {
			return decision{}, noSubject(q.subject())
		}
		if _, err := r.checkWritable(s, q.subject()); err != nil {
			return decision{}, err
		}
		d, err := decide(s, all)
		if err == nil {
			d.details["subject"], d.details["permanent"] = q.subject(), q.flag("permanent")
		}
		return d, err
	})
}

// checkUnreferenced returns an error if a version that stays needs one of the targets. A softly deleted one still
// counts for a permanent deletion: its id stays readable, and the target's number could get another schema.
func (q *Request) checkUnreferenced(s *state, targets []*version) error {
	referrers := filter(s.referrers(targets), func(v *version) bool {
		return (!v.deleted || q.flag("permanent")) && !slices.Contains(targets, v)
	})
	if len(referrers) == 0 {
		return nil
	}
	if readable := sorted(q.readable(referrers)); len(readable) > 0 {
		return errorf(codeReferenced, "%s refers to it; delete that first, in the same way", readable[0])
	}
	return errorf(codeReferenced, "a subject that you may not read refers to it; an administrator can find that one with the route referencedby")
}

// erase returns the records that delete versions permanently. The notes come first, so that a copy which ends
// between the records has not forgotten an id.
func (s *state) erase(targets []*version) []Record {
	var notes, tombstones []Record
	remaining := map[int32]int{}
	for _, v := range targets {
		if _, ok := remaining[v.id]; !ok {
			remaining[v.id] = len(s.uses(v.id))
		}
		if remaining[v.id]--; remaining[v.id] == 0 {
			notes = append(notes, retire(v.schema))
		}
		tombstones = append(tombstones, s.tombstones(v.key())...)
	}
	return append(notes, tombstones...)
}
