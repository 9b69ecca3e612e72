package meta

import (
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/stela-db/stela/log/record"
)

// RestoredFrom returns the topic of a backup whose offsets a restore has kept in this one, or "". That
// topic may have been deleted, and its name may belong to another.
func (t *Topic) RestoredFrom() (name string, id record.TopicID) {
	var origin struct{ Of string }
	// The search for the text spares the many copies of a link from being parsed.
	if text := t.Configs[KeyCopyOrigin]; !strings.Contains(text, `"of"`) || json.Unmarshal([]byte(text), &origin) != nil {
		return "", id
	}
	name, digits, _ := strings.Cut(origin.Of, "/")
	decoded, err := hex.DecodeString(digits)
	if err != nil || len(decoded) != len(id) {
		return "", id
	}
	return name, record.TopicID(decoded)
}

// Relatives returns the other topics that restores link to one, in either direction, ordered by name. A topic
// stands in for a deleted one with its name, because it usually has the same keys.
func (v *View) Relatives(t *Topic) (relatives []*Topic) {
	links := map[string][]string{}
	for topic := range v.Topics() {
		if original, _ := topic.RestoredFrom(); original != "" {
			links[original], links[topic.Name] = append(links[original], topic.Name), append(links[topic.Name], original)
		}
	}
	names := []string{t.Name}
	for i := 0; i < len(names); i++ {
		for _, name := range links[names[i]] {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	for _, name := range slices.Sorted(slices.Values(names[1:])) {
		if topic := v.TopicByName(name); topic != nil {
			relatives = append(relatives, topic)
		}
	}
	return relatives
}
