package registry

import (
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/schemas"
)

// A record names a nested Protobuf message by its indexes, and Confluent's serializers disagree on whether maps count:
//
//	serializer          sends                               counts maps
//	Python, .NET        a descriptor                        yes
//	Java, with a class  a text that declares their entries  yes, unless it normalizes
//	Java, with a text   a text with all maps first          no
//	Go                  a text with all maps first          yes, where its own file has them
//	JavaScript          a descriptor                        no
//
// After a registration, Java counts the messages in the text of the response instead.
//
// The rule is that spacers are for the writers that count maps. A version with spacers has one meaning for all readers.
// Only the first two rows can create one, because only they say where the maps are. Every other request stores its file
// as it is. One id cannot serve both kinds of writers, so a subject may have a schema with and without spacers.

func (q *Request) isFromGo() bool   { return strings.HasPrefix(q.Client, "go/") }
func (q *Request) isFromJava() bool { return strings.Contains(strings.ToLower(q.Client), "java/") }

// isFromJavaScript reports whether the parsed candidate comes from that serializer. Scripts use axios too, but send texts.
func (c *candidate) isFromJavaScript() bool {
	return c.isDescriptor && (strings.HasPrefix(c.request.Client, "javascript/") || strings.HasPrefix(c.request.Client, "axios/"))
}

// wanted returns the fingerprint of the version that suits the parsed candidate's client best.
func (c *candidate) wanted() schemas.Fingerprint {
	if c.request.flag("normalize") && !c.isDescriptor {
		return c.parsed.Normalized()
	}
	return c.parsed.Fingerprint()
}

// choose is like among, for the versions of the request's subject. Go's text hides where its file has the maps, so Go
// gets the newest version that says so, if there is one.
func (c *candidate) choose(versions []*version) (*version, error) {
	if !c.request.isFromGo() || c.Type != formatProtobuf || c.registry.config.Parse == nil {
		return c.among(versions)
	}
	if err := c.parse(); err != nil && !isSchemaFault(err) {
		return nil, err
	} else if err != nil || !c.wanted().IsAmbiguous() {
		return c.among(versions)
	}
	for _, v := range slices.Backward(versions) {
		if v.Type != c.Type || !c.hasReferencesOf(v) || strings.Contains(v.Text, "option map_entry") { // Go cannot parse that.
			continue
		}
		if its, err := c.fingerprintOf(v); err != nil && !isSchemaFault(err) {
			return nil, err
		} else if its.Sum == c.wanted().Sum && !its.IsAmbiguous() && !c.isImported(v) {
			return v, nil
		}
	}
	return c.among(versions)
}

// checkGoText rejects a new version from Go's serializer if its records could name the wrong message. Such a text says
// neither where the writer's file has its maps, nor therefore which message an index means.
func (c *candidate) checkGoText(next *version) error {
	if !c.request.isFromGo() || !c.wanted().IsAmbiguous() || !c.parsed.HasNestedRecords() || c.isImported(next) {
		return nil
	}
	return errorf(codeInvalidSchema, "Invalid schema: clients number the messages that are nested beside a map differently, "+
		"so consumers could read one as another; move the nested message to the top level")
}

// makePortable gives a parsed candidate the text in which all readers find its indexes, if it says where its maps are.
func (c *candidate) makePortable() error {
	text, parsed := c.Text, c.parsed
	if parsed.Portable() == text || parsed.Fingerprint().IsAmbiguous() {
		return nil
	}
	err := c.setText(parsed.Portable())
	if isSchemaFault(err) || err == nil && c.parsed.Fingerprint() != parsed.Fingerprint() { // An entry had more than a map can say.
		c.Text, c.parsed, err = text, parsed, nil
	}
	return err
}

// keepForIndexes returns the version that a registration has found, or nil if its writer needs one with other indexes.
func (c *candidate) keepForIndexes(v *version) (*version, error) {
	switch {
	case c.clarifies(v) && c.mayFollow(v):
		return nil, c.adoptText(v)
	case !c.isFromJavaScript():
		return v, nil
	case c.skipsSpacers(v) && c.mayFollow(v):
		return nil, nil
	}
	return v, c.checkIndexes(v)
}

// clarifies reports whether readers disagree on the indexes of a version, and the candidate has others that its writer uses.
func (c *candidate) clarifies(v *version) bool {
	its := v.fingerprint.Load() // It may be nil if the text has decided.
	if c.parsed == nil || its == nil || !its.IsAmbiguous() || *its == c.wanted() {
		return false
	}
	return c.isDescriptor || !c.parsed.Fingerprint().IsAmbiguous() && !c.wanted().IsAmbiguous()
}

// skipsSpacers reports whether a version has spacers that the candidate's writer would not count.
func (c *candidate) skipsSpacers(v *version) bool {
	its := v.fingerprint.Load()
	return c.parsed != nil && its != nil && its.Declared != c.wanted().Declared && strings.Contains(v.Text, schemas.SpacerNote) &&
		(c.request.isFromJava() || c.isFromJavaScript())
}

// mayFollow reports whether a version may get a successor that differs only in its indexes. Only the latest one may,
// so that a subject never goes back to an earlier schema.
func (c *candidate) mayFollow(v *version) bool {
	mode, _ := c.registry.checkWritable(c.state, v.subject)
	return mode == modeReadWrite && v == last(live(c.state.versions(v.subject))) && !c.isImported(v)
}

// adoptText gives the candidate the portable text of the version that it clarifies, if that has the same indexes. That
// text has the author's comments.
func (c *candidate) adoptText(v *version) error {
	old, err := c.registry.parse(c.request, c.state, &v.content)
	if err != nil || old.Fingerprint().Compiled != c.wanted().Declared {
		return err
	}
	return c.setText(old.Portable())
}

// isImported reports whether a version is a file for others to import. No record has its indexes, and producers must all
// find the version that those files refer to. Serializers name such a subject after its file.
func (c *candidate) isImported(v *version) bool {
	return strings.HasSuffix(v.subject, ".proto") || len(c.state.referrers([]*version{v})) > 0
}

// checkIndexes withholds a version from a writer whose nested records it would misname. A request does not name its
// records' type. Most nested messages are only the types of fields, and such a file must not stop a writer.
func (c *candidate) checkIndexes(v *version) error {
	if !c.skipsSpacers(v) || !c.parsed.HasNestedRecords() || c.isImported(v) {
		return nil
	}
	return errorf(codeNoSchema, "Schema not found in subject %.200q: version %d counts maps in the indexes of nested messages, and this serializer "+
		"does not; declare the nested messages before the maps, or let the serializer register its schema while that version is the latest", v.subject, v.number)
}
