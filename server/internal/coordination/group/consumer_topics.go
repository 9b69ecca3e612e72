package group

import (
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
)

// subscription returns the topics that a member consumes, sorted, each once. They may not exist.
func (cr consumerRequest) subscription(member *consumerMember) []string {
	if member.expression == "" {
		return member.topics
	}
	matches, known := cr.group.matches[member.expression]
	if !known { // a new leader that has not heard of any member yet: nothing changes
		for _, p := range member.target {
			if topic, _, ok := cr.topics.Find(p); ok {
				matches = append(matches, topic)
			}
		}
	}
	return sortedTopics(append(slices.Clone(member.topics), matches...))
}

// refreshTopics notices when topics that the group consumes were created, deleted or got partitions.
func (cr consumerRequest) refreshTopics(mayDescribe func(topic string) bool) {
	g := cr.group
	version := cr.topics.Version()
	const matchInterval = 10 * time.Minute
	if g.topics == version && g.matches != nil && cr.now.Sub(g.matched) < matchInterval {
		return
	}
	g.topics, g.matches, g.matched = version, map[string][]string{}, cr.now
	g.bytes.addOther(-g.matchBytes)
	g.matchBytes = 0
	for _, member := range g.members {
		cr.match(member.expression, mayDescribe)
	}
	assigned := map[record.Partition]bool{}
	for _, member := range g.members {
		for _, p := range member.target {
			assigned[p] = true
		}
	}
	wanted := map[string]bool{}
	for _, member := range g.members {
		for _, topic := range cr.subscription(member) {
			wanted[topic] = true
		}
	}
	count := 0
	for topic := range wanted {
		for _, p := range cr.topics.Partitions(topic) {
			if count++; !assigned[p] {
				g.mustRebalance()
				return
			}
		}
	}
	if count != len(assigned) {
		g.mustRebalance()
	}
}

// match finds the topics of a regular expression, unless they are known.
func (cr consumerRequest) match(expression string, mayDescribe func(topic string) bool) {
	if _, known := cr.group.matches[expression]; expression == "" || known {
		return
	}
	topics, err := cr.topics.Match(expression)
	if err != nil {
		topics = nil // it was valid when a member sent it
	}
	if hidden := func(topic string) bool { return mayDescribe != nil && !mayDescribe(topic) }; slices.ContainsFunc(topics, hidden) {
		topics = slices.DeleteFunc(slices.Clone(topics), hidden)
	}
	size := len(expression) + 16*len(topics) // the names themselves belong to the metadata
	cr.group.matchBytes += size
	cr.group.bytes.addOther(size)
	cr.group.matches[expression] = topics
}
