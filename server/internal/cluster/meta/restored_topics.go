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

// A Relative is a topic that restores link to another one.
type Relative struct {
	Topic *Topic
	// ends has, for each restore between the two topics, the offsets by partition up to which it has copied.
	ends [][]record.Offset
}

// Shares reports whether both topics may have got the same record at an offset. Later records are each topic's own.
func (r Relative) Shares(partition int32, offset record.Offset) bool {
	return !slices.ContainsFunc(r.ends, func(ends []record.Offset) bool {
		// The origin of a topic with very many partitions has no room for the ends.
		return ends != nil && (int(partition) >= len(ends) || offset >= ends[partition])
	})
}

// Relatives returns the other topics that restores link to one, in either direction, ordered by name. The copies
// of a deleted topic are still linked to each other.
func (v *View) Relatives(t *Topic) (relatives []Relative) {
	type link struct {
		to   record.TopicID
		ends []record.Offset
	}
	links := map[record.TopicID][]link{}
	for topic := range v.Topics() {
		if name, original := topic.RestoredFrom(); name != "" {
			links[original] = append(links[original], link{topic.ID, topic.copiedEnds()})
			links[topic.ID] = append(links[topic.ID], link{original, topic.copiedEnds()})
		}
	}
	paths := map[record.TopicID][][]record.Offset{t.ID: nil}
	for queue := []record.TopicID{t.ID}; len(queue) > 0; queue = queue[1:] {
		for _, l := range links[queue[0]] {
			if _, seen := paths[l.to]; !seen {
				paths[l.to], queue = append(slices.Clone(paths[queue[0]]), l.ends), append(queue, l.to)
			}
		}
	}
	for topic := range v.Topics() {
		if ends := paths[topic.ID]; ends != nil {
			relatives = append(relatives, Relative{topic, ends})
		}
	}
	slices.SortFunc(relatives, func(a, b Relative) int { return strings.Compare(a.Topic.Name, b.Topic.Name) })
	return relatives
}
