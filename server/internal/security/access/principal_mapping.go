package access

import (
	"crypto/x509"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Nobody is the principal of a certificate whose user name is empty or invalid. Front ends reject
// its requests, also where they serve anonymous clients.
const Nobody Principal = ""

// A PrincipalMapping turns the subjects of client certificates into user names. The first rule that
// matches applies.
type PrincipalMapping []mappingRule

// A mappingRule returns the user name for a subject, and whether the rule applies to the subject.
type mappingRule func(s *subject) (name string, matches bool)

func wholeSubject(s *subject) (string, bool) { return s.text, true }

// DefaultPrincipalMapping returns the mapping of a node with super.users but without mapping rules. The
// user is the subject's common name, or the whole subject if no common name identifies it.
func DefaultPrincipalMapping() PrincipalMapping {
	return PrincipalMapping{(*subject).commonName, wholeSubject}
}

var (
	// ruleSyntax matches the first rule of a list and its separator. A backslash escapes a slash.
	ruleSyntax = regexp.MustCompile(`^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)
	// replacementSyntax matches the escapes and numbered group references of Java's replacements.
	replacementSyntax = regexp.MustCompile(`\\.|\$\d+`)
)

// ParsePrincipalMapping parses the value of Kafka's ssl.principal.mapping.rules. The rules are
// separated by commas. Each is RULE:pattern/replacement/, optionally followed by L or U to change
// the case, or DEFAULT for the whole subject.
func ParsePrincipalMapping(text string) (PrincipalMapping, error) {
	var rules PrincipalMapping
	for {
		if text = strings.TrimLeft(text, ", \t\r\n"); text == "" {
			return rules, nil
		}
		parts := ruleSyntax.FindStringSubmatch(text)
		if parts == nil {
			return nil, fmt.Errorf("%q: use DEFAULT, or RULE:pattern/replacement/ with an optional L or U, separated by commas: %w", text, ErrInvalid)
		}
		rule := wholeSubject
		if strings.HasPrefix(text, "RULE:") {
			pattern, err := regexp.Compile("^(?:" + parts[1] + ")$")
			if err != nil {
				return nil, fmt.Errorf("%q: %w: %w", parts[0], err, ErrInvalid)
			}
			rule = patternRule(pattern, goTemplate(parts[2], pattern.NumSubexp()), parts[3])
		}
		rules, text = append(rules, rule), text[len(parts[0]):]
	}
}

func patternRule(pattern *regexp.Regexp, template, letterCase string) mappingRule {
	return func(s *subject) (string, bool) {
		match := pattern.FindStringSubmatchIndex(s.text)
		if match == nil {
			return "", false
		}
		name := string(pattern.ExpandString(nil, template, s.text, match))
		switch letterCase {
		case "L":
			name = strings.ToLower(name)
		case "U":
			name = strings.ToUpper(name)
		}
		return name, true
	}
}

// goTemplate translates a replacement for Regexp.Expand. As in Kafka, a reference takes as many
// digits as name an existing group, and a reference to no group is literal text.
func goTemplate(replacement string, groups int) string {
	return replacementSyntax.ReplaceAllStringFunc(replacement, func(token string) string {
		if token[0] == '\\' {
			return strings.ReplaceAll(token[1:], "$", "$$")
		}
		for end := len(token); end > 1; end-- {
			if group, err := strconv.Atoi(token[1:end]); err == nil && group <= groups {
				return fmt.Sprintf("${%d}%s", group, token[end:])
			}
		}
		return "$" + token
	})
}

// Principal returns the user of a certificate. It returns Anonymous if no rule matches, and Nobody
// if the matching rule yields no valid name.
func (m PrincipalMapping) Principal(certificate *x509.Certificate) Principal {
	s, err := parseSubject(certificate.RawSubject)
	if err != nil {
		return Nobody
	}
	return m.user(s)
}

func (m PrincipalMapping) user(s *subject) Principal {
	for _, rule := range m {
		name, matches := rule(s)
		switch {
		case !matches:
		case strings.TrimSpace(name) == "", name != s.text && CheckUserName(name) != nil:
			return Nobody
		default:
			return UserPrincipal(name)
		}
	}
	return Anonymous
}

// subjectFragment matches user names that are parts of a subject rather than a common name: with an
// escape, or with a second attribute of the first RDN.
var subjectFragment = regexp.MustCompile(`\\([ #,+"\\<>;]|$)|\+([A-Z]+|[0-9.]+)=`)

// Unmatchable reports whether a principal looks like a certificate's subject, or a part of one, but
// is not what the mapping yields for that subject. If the principal is a whole subject, instead is
// its user.
func (m PrincipalMapping) Unmatchable(p Principal) (instead Principal, unmatchable bool) {
	s, isSubject := subjectFromText(p.Name())
	if !isSubject {
		return "", p.Name() == "" || subjectFragment.MatchString(p.Name())
	}
	if user := m.user(s); user != p {
		return user, true
	}
	return "", false
}
