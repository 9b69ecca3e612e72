package framework

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/stela-db/stela/services/framework/internal/routing"
)

var memberName = regexp.MustCompile(`^[\pL\d_$@][\pL\d_$@:-]*$`)

// RouteByMember makes each On of these topics that has no function take its stream from a top-level
// member of the event's JSON, in place of the key. The member is a string or a number, and an event
// without it is parked. This is faster than a function, whose results have to be stored.
// Call it once per topic, before the topic's first On.
func (c *Entity[S]) RouteByMember(member string, topics ...string) {
	if !memberName.MatchString(member) {
		mistake("RouteByMember cannot use the name %q: give On a function", member)
	}
	c.setRule(routing.Rule{Member: member}, topics)
}

// RouteTo is like RouteByMember, but sends all events to one stream.
func (c *Entity[S]) RouteTo(stream string, topics ...string) {
	if stream == "" || !utf8.ValidString(stream) {
		mistake("RouteTo needs the name of a stream, in UTF-8")
	}
	c.setRule(routing.Rule{Stream: stream}, topics)
}

func (c *Entity[S]) setRule(rule routing.Rule, topics []string) {
	if len(topics) == 0 {
		mistake("RouteByMember and RouteTo need at least one topic")
	}
	for _, topic := range topics {
		if _, taken := c.topicRules[topic]; taken || c.sources[topic] != nil {
			mistake("topic %s takes one RouteByMember or RouteTo, which comes before its first On", topic)
		}
		c.topicRules[topic] = rule
	}
}

// checkRules rejects a rule without effect.
func (c *Entity[S]) checkRules() {
	used := map[string]bool{}
	for r := range c.rules {
		used[r.Topic] = true
	}
	for topic := range c.topicRules {
		if !used[topic] {
			mistake("no reaction of %s follows the RouteByMember or RouteTo of topic %s: declare an On with nil as its function", c.name, topic)
		}
	}
}

// ruleFor declares that a reaction has no function, and returns what it uses instead.
func (c *Entity[S]) ruleFor(r reaction, event reflect.Type) routing.Rule {
	rule, found := c.topicRules[r.Topic]
	if rule.Key = !found; rule.Member != "" && !mayHaveMember(event, rule.Member) {
		mistake("%s has no top-level member %q for RouteByMember: check its JSON name, or give On a function", event, rule.Member)
	}
	c.rules[r] = rule
	return rule
}

// mayHaveMember catches a misspelled or nested member, with which all events would be parked.
func mayHaveMember(t reflect.Type, member string) bool {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Kind() != reflect.Struct || hasOwnJSON(t) || slices.ContainsFunc(jsonFields(t), func(field string) bool {
		path, _, _ := strings.Cut(field, " ")
		return strings.EqualFold(path, "."+member)
	})
}
