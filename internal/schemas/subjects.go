package schemas

import (
	"slices"
	"strings"
)

// A place is the keys or the values of a topic.
type place struct {
	topic string
	isKey bool
}

// subject returns the name under which serializers register a place's schemas by default.
func (p place) subject() string {
	switch {
	case p.topic == "":
		return ""
	case p.isKey:
		return p.topic + "-key"
	}
	return p.topic + "-value"
}

// cutContext splits a subject such as :.depot:stock-value. The default context is empty.
func cutContext(subject string) (context, rest string) {
	if !strings.HasPrefix(subject, ":.") {
		return "", subject
	}
	_, rest, _ = strings.Cut(subject[1:], ":")
	return subject[:len(subject)-len(rest)], rest
}

// splitSubject splits TOPIC-key, TOPIC-value or TOPIC-RECORD. A record's name has no dash, so a subject
// that is only such a name has an empty suffix.
func splitSubject(subject string) (topic, suffix string) {
	_, subject = cutContext(subject)
	if i := strings.LastIndexByte(subject, '-'); i > 0 {
		return subject[:i], subject[i+1:]
	}
	return subject, ""
}

// isPair reports whether two schemas are those of one topic's keys and values. A mirrored or restored topic
// has such a pair, but no subjects of its own. The value's schema may be nil.
func isPair(key, value *schema) bool {
	return value != nil && slices.ContainsFunc(value.subjects, func(subject string) bool {
		topic, ok := strings.CutSuffix(subject, "-value")
		return ok && slices.Contains(key.subjects, topic+"-key")
	})
}

// A bond says how closely the subjects of a schema tie it to a place.
type bond int

const (
	bondElsewhere bond = iota // All subjects name other places.
	bondOpen                  // A subject names no topic, or the registry lists none.
	bondTopic                 // TOPIC-RECORD
	bondPlace                 // TOPIC-key or TOPIC-value
)

func (p place) bond(subjects []string) bond {
	if len(subjects) == 0 {
		return bondOpen
	}
	closest := bondElsewhere
	for _, subject := range subjects {
		switch topic, suffix := splitSubject(subject); {
		case suffix == "":
			closest = max(closest, bondOpen)
		case topic != p.topic:
		case suffix != "key" && suffix != "value":
			closest = bondTopic
		case p.isKey == (suffix == "key"):
			return bondPlace
		}
	}
	return closest
}
