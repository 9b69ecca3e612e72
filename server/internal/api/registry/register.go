package registry

import (
	"cmp"
	"crypto/md5"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/server/internal/security/access"
)

// A submission is the body of a request with a schema. ID counts only if it is positive, and Version also if it is latest.
type submission struct {
	content
	ID      int32 `json:"id"`
	Version int32 `json:"version"`
	Deleted bool  `json:"deleted"` // only for an import
}

// submission returns the request's schema, if the caller may read what it refers to. If it may
// inherit, a request with metadata or rules needs no text.
func (q *Request) submission(mayInherit bool) (*submission, error) {
	var body submission
	if err := q.decode(&body); err != nil {
		return nil, err
	}
	switch body.Type = strings.ToUpper(body.Type); {
	case !slices.Contains(formats, body.format()):
		return nil, errorf(codeInvalidSchema, "unknown schemaType %.40q; use one of %s", body.Type, strings.Join(formats, ", "))
	case body.hasNoText() && (!mayInherit || body.Metadata == nil && body.RuleSet == nil):
		return nil, errEmptySchema()
	case len(body.References) > maxReferences:
		return nil, errorf(codeTooLarge, "the schema has more than %d references", maxReferences)
	case body.Type == formatAvro:
		body.Type = ""
	}
	for _, to := range body.References {
		if err := q.requireRead(to.Subject); err != nil {
			return nil, err
		}
	}
	return &body, nil
}

func (s *submission) hasNoText() bool { return strings.TrimSpace(s.Text) == "" }

func errEmptySchema() error {
	return errorf(codeInvalidSchema, "the schema is empty; send its text as a string in the field \"schema\"")
}

func (r *Registry) lookUp(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	body, err := q.submission(false)
	if err != nil {
		return nil, err
	}
	versions, err := q.versionsOf(s)
	if err != nil {
		return nil, err
	}
	c := r.candidate(q, s, body)
	v, err := c.choose(filter(versions, c.fits))
	if err != nil {
		return nil, err
	}
	if v == nil {
		if err := c.checkFlaw(last(live(versions))); err != nil {
			return nil, err
		}
		return nil, errorf(codeNoSchema, "Schema not found in subject %.200q", q.subject())
	}
	if err := c.checkIndexes(v); err != nil {
		return nil, err
	}
	return r.present(q, s, v)
}

// registered is the response to a registration. Java's serializers run its rules, and take their message indexes from its text.
type registered struct {
	ID      int32  `json:"id"`
	GUID    string `json:"guid"`
	Version int32  `json:"version"`
	content
}

func (r *Registry) register(q *Request) (any, error) {
	subject := q.subject()
	if err := checkSubject(subject); err != nil {
		return nil, err
	}
	body, err := q.submission(true)
	if err != nil {
		return nil, err
	}
	return r.write(q, onSubject(access.Write, subject), func(s *state) (decision, error) {
		c := r.candidate(q, s, body)
		v, err := c.registeredAs(body, live(s.versions(subject)))
		var records []Record
		if v == nil && err == nil {
			v, records, err = r.newVersion(q, c, body)
		}
		if err != nil {
			return decision{}, err
		}
		response, err := r.bodyOf(q, s, v, c.isDescriptor) // Python caches it in the place of its descriptor.
		if err != nil {
			return decision{}, err
		}
		return decision{
			result: registered{v.id, v.guid.String(), v.number, response.content}, records: records,
			details: map[string]any{"subject": subject, "version": v.number, "id": v.id},
		}, nil
	})
}

// registeredAs returns the one of a subject's versions that makes a registration unnecessary, or nil. Serializers register
// their schemas at every start, which must also work while nothing may change.
func (c *candidate) registeredAs(body *submission, versions []*version) (*version, error) {
	newest := last(versions)
	if body.hasNoText() {
		if newest == nil {
			return nil, errEmptySchema()
		}
		c.Type, c.References, c.Text = newest.Type, newest.References, newest.Text
	}
	versions = filter(versions, func(v *version) bool {
		return c.fits(v) && (body.ID <= 0 || v.id == body.ID && !body.Deleted) &&
			(body.Version <= 0 || v.number == body.Version) && (body.Version != latest || v == newest)
	})
	v, err := c.choose(versions)
	if v != nil { // A later version may have added rules to another spelling, and a producer must not miss them.
		var ruled *version
		if later := filter(versions, func(l *version) bool { return l.number > v.number && !sameJSON(l.RuleSet, v.RuleSet) }); len(later) > 0 {
			ruled, err = c.choose(later)
		}
		v = cmp.Or(ruled, v)
	}
	if v != nil && err == nil && body.ID <= 0 && body.Version <= 0 {
		return c.keepForIndexes(v)
	}
	return v, err
}

// newVersion returns a new version of the path's subject with the parsed candidate, and the records that add it.
func (r *Registry) newVersion(q *Request, c *candidate, body *submission) (*version, []Record, error) {
	s, v := c.state, &version{subject: q.subject(), number: 1}
	mode, err := r.checkWritable(s, v.subject)
	if err != nil {
		return nil, nil, err
	}
	switch newest := last(s.versions(v.subject)); {
	case s.isFull():
		return nil, nil, errorf(codeTooLarge, "the schema registry is full with %d MiB; delete unused subjects permanently", maxStateBytes>>20)
	case newest != nil && body.Version <= 0 && newest.number == math.MaxInt32:
		return nil, nil, errorf(codeInvalidVersion, "%s is the highest possible one; use another subject", newest)
	case newest != nil:
		v.number = newest.number + 1
	}
	for _, to := range c.References {
		if target := find(s.versions(to.Subject), to.Version); to.Version == latest || target == nil || target.deleted && mode != modeImport {
			return nil, nil, missingReference(to)
		}
	}
	var records []Record
	switch {
	case mode == modeImport:
		if body.Version > 0 {
			v.number = body.Version
		}
		v.deleted = body.Deleted
		v.schema, err = c.imported(q, v, body.ID)
		records = s.noteImport(body.ID)
	case body.ID > 0:
		err = errorf(codeForbidden, "only a subject in mode IMPORT takes an id; leave it out, or change the mode")
	case body.Version > 0 && body.Version != v.number:
		err = errorf(codeInvalidVersion, "the next version of subject %.200q is %d, not %d", v.subject, v.number, body.Version)
	default:
		v.schema, records, err = r.evolved(c, v, body.Version > 0 || body.Version == latest)
	}
	if err != nil {
		return nil, nil, err
	}
	return v, append(records, v.record()), nil
}

// evolved returns the schema for a subject's next version, and the records that its id needs.
func (r *Registry) evolved(c *candidate, next *version, isNumbered bool) (*schema, []Record, error) {
	s, level := c.state, c.state.level(next.subject)
	earlier := live(s.versions(next.subject))
	if err := c.checkFlaw(last(earlier)); err != nil {
		return nil, nil, err
	}
	if err := c.checkGoText(next); err != nil {
		return nil, nil, err
	}
	reasons, err := c.incompatibilities(level, earlier)
	if err != nil {
		return nil, nil, err
	}
	if len(reasons) > 0 {
		return nil, nil, errorf(codeIncompatible, "Schema being registered is incompatible with an earlier schema of subject %.200q at level %s: %s", next.subject, level, strings.Join(reasons, "; "))
	}
	// As in Confluent's registry, a producer's new schema must not end the subject's rules.
	if previous := last(earlier); previous != nil {
		c.Metadata, c.RuleSet = cmp.Or(c.Metadata, previous.Metadata), cmp.Or(c.RuleSet, previous.RuleSet)
	}
	if _, hasNumber := c.Metadata.number(); hasNumber || isNumbered {
		c.Metadata = c.Metadata.withNumber(strconv.Itoa(int(next.number)))
	}
	if err := c.makePortable(); err != nil {
		return nil, nil, err
	}
	// Another spelling may have comments, which only the readers of its subjects may see.
	same, err := c.among(filter(c.alike(), func(v *version) bool {
		return c.hasAnnotationsOf(v) && (v.Text == c.Text || len(c.request.readable(s.uses(v.id))) > 0)
	}))
	if err != nil {
		return nil, nil, err
	}
	// An id with other message indexes would mislead the readers of this subject.
	if same != nil && (same.Text == c.Text || *same.fingerprint.Load() == c.parsed.Fingerprint()) {
		return same.schema, nil, nil
	}
	id, records, err := s.nextID(r.config.Log.Lineage())
	return c.asSchema(id), records, err
}

// imported returns the schema for a version that keeps the id that it had in another registry.
func (c *candidate) imported(q *Request, v *version, id int32) (*schema, error) {
	if err := q.require(administration); err != nil {
		return nil, err
	}
	if id <= 0 {
		return nil, errorf(codeForbidden, "subject %.200q is in mode IMPORT; send the schema's id, or change the mode", v.subject)
	}
	if taken := find(c.state.versions(v.subject), v.number); taken != nil && taken.id != id {
		return nil, errorf(codeForbidden, "%s already has id %d", taken, taken.id)
	}
	holder := last(c.state.uses(id))
	if holder == nil {
		if c.state.wasOther(id, &c.content) {
			return nil, errorf(codeOtherID, "id %d had another text, and ids are never used again; send exactly that text, including its white space", id)
		}
		return c.asSchema(id), nil
	}
	same, err := c.among(filter([]*version{holder}, c.hasAnnotationsOf))
	switch {
	case err != nil:
		return nil, err
	case same == nil:
		return nil, errorf(codeOtherID, "id %d names another schema, and ids are never used again", id)
	}
	return same.schema, nil
}

// asSchema gives the candidate a guid that no other content has. The digest does not cover the format, and a
// text such as {"type": "string"} is valid in two.
func (c *candidate) asSchema(id int32) *schema {
	s := &schema{content: c.content, id: id, guid: c.digest()}
	for slices.ContainsFunc(c.state.withGUID(s.guid), func(v *version) bool { return !sameJSON(v.content, c.content) }) {
		s.guid = md5.Sum(s.guid[:])
	}
	return s
}
