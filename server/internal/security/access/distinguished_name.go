package access

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// attributeNames are the types of attributes that RFC 2253 has names for.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.6": "C", "2.5.4.9": "STREET",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// A subject is the distinguished name in a certificate.
type subject struct {
	// text is the name as Java writes it (RFC 2253), which Kafka's rules and ACLs refer to. The String
	// method of pkix.Name would merge several units into one.
	text string
	// attributes are in the order of text, which starts with the most specific one by convention.
	attributes []subjectAttribute
}

type subjectAttribute struct {
	name, value string // the value is not escaped
	leading     bool   // belongs to the first RDN
}

func parseSubject(der []byte) (*subject, error) {
	var name pkix.RDNSequence
	if rest, err := asn1.Unmarshal(der, &name); err != nil || len(rest) > 0 {
		return nil, fmt.Errorf("malformed subject: %w", err)
	}
	s := &subject{}
	var parts []string
	for _, relative := range slices.Backward(name) {
		var texts []string
		for _, a := range relative {
			text, err := attribute(a)
			if err != nil {
				return nil, err
			}
			texts = append(texts, text)
			value, _ := a.Value.(string)
			s.attributes = append(s.attributes, subjectAttribute{attributeNames[a.Type.String()], value, len(parts) == 0})
		}
		parts = append(parts, strings.Join(texts, "+"))
	}
	s.text = strings.Join(parts, ",")
	return s, nil
}

var (
	// attributeSyntax matches the first attribute in the text of a subject, and its separator.
	attributeSyntax = regexp.MustCompile(`^([A-Z]+|[0-9.]+)=((?:\\.|[^\\,+])*)([,+]|$)`)
	escapedRune     = regexp.MustCompile(`\\(.)`)
)

// subjectFromText parses the text of a subject.
func subjectFromText(text string) (s *subject, ok bool) {
	s = &subject{text: text}
	for leading := true; text != ""; {
		parts := attributeSyntax.FindStringSubmatch(text)
		if parts == nil {
			return nil, false
		}
		s.attributes = append(s.attributes, subjectAttribute{parts[1], escapedRune.ReplaceAllString(parts[2], "$1"), leading})
		text, leading = text[len(parts[0]):], leading && parts[3] == "+"
	}
	return s, len(s.attributes) > 0
}

// commonName returns the common name that identifies the subject. Directories also use CN for
// containers, as in UID=alice,CN=Users. A common name outside the first RDN therefore counts only
// if the subject has no other common name and no user id.
func (s *subject) commonName() (name string, found bool) {
	identifiers := 0
	for _, a := range s.attributes {
		switch {
		case a.name == "CN" && a.leading:
			return a.value, true
		case a.name == "CN":
			name, found = a.value, true
			identifiers++
		case a.name == "UID":
			identifiers++
		}
	}
	return name, found && identifiers == 1
}

func attribute(a pkix.AttributeTypeAndValue) (string, error) {
	value, isText := a.Value.(string)
	if name, known := attributeNames[a.Type.String()]; known && isText {
		return name + "=" + escapeValue(value), nil
	}
	der, err := asn1.Marshal(a.Value)
	if err != nil {
		return "", fmt.Errorf("attribute %s of the subject: %w", a.Type, err)
	}
	return a.Type.String() + "=#" + hex.EncodeToString(der), nil
}

func escapeValue(value string) string {
	var b strings.Builder
	for i, r := range value {
		if strings.ContainsRune(`,+"\<>;`, r) || i == 0 && (r == '#' || r == ' ') || r == ' ' && i == len(value)-1 {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
