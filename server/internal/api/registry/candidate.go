package registry

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/stela-db/stela/internal/schemas"
)

// A candidate is the schema of a request. It is parsed only when its text does not decide.
type candidate struct {
	content
	registry *Registry
	request  *Request
	state    *state

	// These are set by parse.
	parsed       schemas.Schema
	isDescriptor bool
}

// candidate returns a submission with numbers for the references that name the latest version.
func (r *Registry) candidate(q *Request, s *state, body *submission) *candidate {
	c := &candidate{content: body.content, registry: r, request: q, state: s}
	c.References = slices.Clone(c.References)
	for i, to := range c.References {
		if v := last(live(s.versions(to.Subject))); to.Version == latest && v != nil {
			c.References[i].Version = v.number
		}
	}
	return c
}

// parse also replaces the text with the one to store.
func (c *candidate) parse() error {
	if c.parsed != nil {
		return nil
	}
	if err := c.setText(c.Text); err != nil {
		return err
	}
	c.isDescriptor, c.Text = c.Type == formatProtobuf && c.parsed.Text() != c.Text, c.parsed.Text()
	if c.isFromJavaScript() { // Its records do not have the descriptor's indexes.
		return c.setText(c.Text)
	}
	return nil
}

func (c *candidate) setText(text string) (err error) {
	c.Text = text
	c.parsed, err = c.registry.parse(c.request, c.state, &c.content)
	return err
}

// among returns the version that has the candidate's schema, or nil. It prefers the exact text, then the same
// fingerprint and references, and among equals the newest.
func (c *candidate) among(versions []*version) (found *version, _ error) {
	// A class that Java generates from an Avro schema contains the types of its references, and names none.
	versions = filter(versions, func(v *version) bool { return v.Type == c.Type && (len(c.References) == 0 || c.hasReferencesOf(v)) })
	if v := last(filter(versions, func(v *version) bool { return v.Text == c.Text && c.hasReferencesOf(v) })); v != nil && !c.isDescriptor {
		return v, nil
	}
	if err := c.parse(); err != nil {
		return nil, err
	}
	wanted := c.wanted()
	for _, v := range slices.Backward(versions) {
		switch its, err := c.fingerprintOf(v); {
		case isSchemaFault(err): // Another registry has accepted it.
		case err != nil:
			return nil, err
		case its == wanted && c.hasReferencesOf(v):
			return v, nil
		case its.Matches(wanted):
			found = cmp.Or(found, v)
		}
	}
	return found, nil
}

func (c *candidate) fingerprintOf(v *version) (schemas.Fingerprint, error) {
	if v.fingerprint.Load() == nil {
		parsed, err := c.registry.parse(c.request, c.state, &v.content)
		if err != nil {
			return schemas.Fingerprint{}, err
		}
		v.fingerprint.Store(new(parsed.Fingerprint()))
	}
	return *v.fingerprint.Load(), nil
}

func (c *candidate) hasReferencesOf(v *version) bool {
	lacks := func(list []reference) func(reference) bool {
		return func(r reference) bool { return !slices.Contains(list, r) }
	}
	return !slices.ContainsFunc(c.References, lacks(v.References)) && !slices.ContainsFunc(v.References, lacks(c.References))
}

// alike returns the versions of all subjects that may have the parsed candidate's schema and references. It spares
// a registration from parsing every stored schema.
func (c *candidate) alike() []*version {
	wanted, words := c.parsed.Fingerprint().Sum, c.parsed.Words()
	alike := slices.DeleteFunc(c.state.holders(words[:min(len(words), 20)]), func(v *version) bool {
		known := v.fingerprint.Load()
		return known != nil && known.Sum != wanted || v.Type != c.Type || !c.hasReferencesOf(v)
	})
	slices.SortFunc(alike, func(a, b *version) int { return cmp.Compare(a.id, b.id) })
	return alike
}

// checkFlaw rejects a parsed candidate that some clients could not use, unless the registry holds it already.
// Confluent's registry accepts most flaws in Protobuf and JSON, so a subject that has brought one along may keep it.
func (c *candidate) checkFlaw(previous *version) error {
	flaw := c.parsed.Flaw()
	if flaw == nil {
		return nil
	}
	if previous != nil && previous.Type == c.Type && c.format() != formatAvro {
		if old, err := c.registry.parse(c.request, c.state, &previous.content); err != nil && !isSchemaFault(err) {
			return err
		} else if err == nil && old.Flaw() != nil {
			return nil //nolint:nilerr // A subject that has a flaw may keep it.
		}
	}
	if held, err := c.among(c.alike()); held != nil || err != nil {
		return err
	}
	return errorf(codeInvalidSchema, "Invalid schema: %v", flaw)
}

// fits reports whether a version has the metadata and the rules that the candidate names. Serializers name none,
// and must still find the versions that have some.
func (c *candidate) fits(v *version) bool {
	number, isNumbered := c.Metadata.number()
	own, _ := v.Metadata.number()
	return (c.Metadata == nil || sameJSON(c.Metadata.withNumber(""), v.Metadata.withNumber(""))) &&
		(!isNumbered || number == cmp.Or(own, strconv.Itoa(int(v.number)))) && (c.RuleSet == nil || sameJSON(c.RuleSet, v.RuleSet))
}

// hasAnnotationsOf is like fits, but takes the absence of metadata and rules literally.
func (c *candidate) hasAnnotationsOf(v *version) bool {
	return sameJSON(c.Metadata, v.Metadata) && sameJSON(c.RuleSet, v.RuleSet)
}

func sameJSON(a, b any) bool { return bytes.Equal(encodeJSON(a), encodeJSON(b)) }

// numberProperty is where Confluent's clients look for the number of a version.
const numberProperty = "confluent:version"

// number accepts a nil receiver, and so does withNumber.
func (m *metadata) number() (_ string, ok bool) {
	number, ok := cmp.Or(m, &metadata{}).Properties[numberProperty]
	return number, ok
}

// withNumber returns a copy with another number, or without one if that is empty.
func (m *metadata) withNumber(number string) *metadata {
	changed := *cmp.Or(m, &metadata{})
	properties := map[string]string{}
	maps.Copy(properties, changed.Properties)
	if properties[numberProperty] = number; number == "" {
		delete(properties, numberProperty)
	}
	changed.Properties = properties
	return &changed
}
