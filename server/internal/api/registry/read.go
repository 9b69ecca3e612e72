package registry

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/server/internal/security/access"
)

// maxListedBytes bounds the texts in one list of schemas.
const maxListedBytes = 16 << 20

// A schemaBody is a schema in a response. One that was asked for by its id has no subject and version.
type schemaBody struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	ID      int32  `json:"id"`
	GUID    string `json:"guid"`
	content
	Deleted bool `json:"deleted,omitempty"`
}

func (v *version) body() *schemaBody {
	return &schemaBody{Subject: v.subject, Version: v.number, ID: v.id, GUID: v.guid.String(), content: v.content, Deleted: v.deleted}
}

// present returns a version in the format that the request asks for.
func (r *Registry) present(q *Request, s *state, v *version) (any, error) {
	return r.bodyOf(q, s, v, false)
}

func (r *Registry) bodyOf(q *Request, s *state, v *version, isSerialized bool) (*schemaBody, error) {
	body := v.body()
	if v.Type == formatProtobuf && (isSerialized || q.Query.Get("format") == "serialized") {
		parsed, err := r.parse(q, s, &v.content)
		if err != nil {
			return nil, err
		}
		body.Text = parsed.Serialized()
	}
	return body, nil
}

// named returns the versions of the schema that the path names by its id or guid, as far as the caller may read them.
func (q *Request) named(s *state) ([]*version, error) {
	uses, err := q.allNamed(s)
	if err != nil {
		return nil, err
	}
	readable := q.readable(uses)
	if len(readable) == 0 {
		return nil, noneReadable(uses)
	}
	return readable, nil
}

func noneReadable(uses []*version) error {
	return hiddenPermission{onSubject(access.Read, uses[0].subject)}
}

func (q *Request) allNamed(s *state) (uses []*version, _ error) {
	name := cmp.Or(q.Variable("id"), q.Variable("guid"))
	if q.Variable("id") == "" {
		if g, ok := parseGUID(name); ok {
			uses = s.withGUID(g)
		}
	} else if id, err := strconv.ParseInt(name, 10, 32); err == nil {
		uses = s.uses(int32(id))
	}
	if len(uses) == 0 {
		return nil, errorf(codeNoSchema, "Schema %.40s not found", name)
	}
	return uses, nil
}

func (r *Registry) getSchema(q *Request) (any, error) {
	return r.readKnown(q.Context, func(s *state) (any, error) {
		uses, err := q.allNamed(s)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(uses, func(v *version) bool { return q.mayRead(v.subject) }) {
			return nil, noneReadable(uses)
		}
		return r.present(q, s, &version{schema: last(uses).schema})
	})
}

// readUses serves the lists that a decoder needs together with a schema. They are as new as a leader can
// confirm. Without one, they come from memory like the schema itself.
func (r *Registry) readUses(q *Request, list func(uses []*version) (any, error)) (any, error) {
	s, behind := r.currentSoon(q.Context)
	uses, err := q.named(s)
	if err != nil {
		return nil, cmp.Or(behind, err)
	}
	return list(uses)
}

func (r *Registry) listSubjectsOfID(q *Request) (any, error) {
	return r.readUses(q, func(uses []*version) (any, error) { return listOf(q, q.visible(uses), subjectOf) })
}

func (r *Registry) listVersionsOfID(q *Request) (any, error) {
	return r.readUses(q, func(uses []*version) (any, error) {
		var places []place
		for _, v := range sorted(q.visible(uses)) {
			places = append(places, place{v.subject, v.number})
		}
		return page(q, places)
	})
}

func (r *Registry) listIDsOfGUID(q *Request) (any, error) {
	type contextID struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}
	return r.readUses(q, func(uses []*version) (any, error) {
		var ids []contextID
		for _, v := range uses {
			ids = append(ids, contextID{".", v.id})
		}
		return page(q, slices.Compact(ids))
	})
}

func sorted(versions []*version) []*version {
	slices.SortFunc(versions, func(a, b *version) int {
		return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.number, b.number))
	})
	return versions
}

// selected returns the visible versions of each subject that a request for a list asks for.
func (r *Registry) selected(q *Request, choose func(all, visible []*version) []*version) ([]*version, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	prefix := strings.TrimPrefix(strings.TrimPrefix(q.Query.Get("subjectPrefix"), ":*:"), ":.:") // All contexts are the default one.
	var found []*version
	for _, all := range s.all() {
		if subject := all[0].subject; strings.HasPrefix(subject, prefix) && q.mayRead(subject) {
			if visible := q.visible(all); len(visible) > 0 {
				found = append(found, choose(all, visible)...)
			}
		}
	}
	return found, nil
}

func (r *Registry) listSubjects(q *Request) (any, error) {
	if q.flag("configured") { // Confluent's registry lacks this parameter.
		return r.listConfigured(q)
	}
	found, err := r.selected(q, func(all, visible []*version) []*version {
		if q.flag("deletedOnly") && len(visible) < len(all) {
			return nil
		}
		return visible[:1]
	})
	if err != nil {
		return nil, err
	}
	return listOf(q, found, subjectOf)
}

func (r *Registry) listConfigured(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	subjects := slices.DeleteFunc(s.configured(), func(subject string) bool { return subject == "" || !q.mayRead(subject) })
	slices.Sort(subjects)
	return page(q, slices.Compact(subjects))
}

func (r *Registry) listSchemas(q *Request) (any, error) {
	found, err := r.selected(q, func(_, visible []*version) []*version {
		if q.flag("latestOnly") {
			return visible[len(visible)-1:]
		}
		return visible
	})
	if err == nil {
		found, err = page(q, sorted(found))
	}
	if err != nil {
		return nil, err
	}
	bodies, size := make([]*schemaBody, len(found)), 0
	for i, v := range found {
		if bodies[i] = v.body(); q.flag("omitText") { // Confluent's registry lacks this parameter.
			bodies[i].content = content{Type: v.Type}
		}
		if size += len(bodies[i].Text); size > maxListedBytes {
			return nil, errorf(http.StatusBadRequest, "the schemas have more than %d MiB; ask for pages with limit=%d and offset", maxListedBytes>>20, i)
		}
	}
	return bodies, nil
}

// versionsOf returns the visible versions of the path's subject, of which there is at least one.
func (q *Request) versionsOf(s *state) ([]*version, error) {
	if versions := q.visible(s.versions(q.subject())); len(versions) > 0 {
		return versions, nil
	}
	return nil, noSubject(q.subject())
}

// versionOf returns the version that the path names.
func (q *Request) versionOf(s *state) (*version, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	versions, err := q.versionsOf(s)
	if err != nil {
		return nil, err
	}
	if v := find(versions, number); v != nil {
		return v, nil
	}
	return nil, noVersion(q.subject(), q.Variable("version"))
}

func (r *Registry) listVersions(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	versions, err := q.versionsOf(s)
	if err != nil {
		return nil, err
	}
	return listOf(q, versions, numberOf)
}

// getVersion serves a numbered version without a leader, because the references of a known id name such versions.
func (r *Registry) getVersion(q *Request) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	catchUp := r.currentSoon
	if number == latest {
		catchUp = r.current
	}
	s, behind := catchUp(q.Context)
	if behind != nil && number == latest {
		return nil, behind
	}
	v, err := q.versionOf(s)
	if err != nil {
		return nil, cmp.Or(behind, err)
	}
	return r.present(q, s, v)
}

func (r *Registry) listReferrers(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	v, err := q.versionOf(s)
	if err != nil {
		return nil, err
	}
	return listOf(q, q.readable(q.visible(s.referrers([]*version{v}))), idOf)
}

// getByMetadata returns the newest version that has all the given properties.
func (r *Registry) getByMetadata(q *Request) (any, error) {
	names, values := q.Query["key"], q.Query["value"]
	if len(names) != len(values) {
		return nil, errorf(http.StatusBadRequest, "each parameter key needs a parameter value")
	}
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	versions, err := q.versionsOf(s)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		versions = filter(versions, func(v *version) bool { return v.Metadata != nil && v.Metadata.Properties[name] == values[i] })
	}
	if len(versions) == 0 {
		return nil, errorf(codeNoSchema, "no version of subject %.200q has this metadata", q.subject())
	}
	return r.present(q, s, last(versions))
}
