package coordinator

import (
	"sync"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// maxCachedTopics bounds the memory of an expressionCache: names of topics, of all expressions together.
const maxCachedTopics = 1_000_000

// topics is a view of the metadata as the state machine of groups sees it.
type topics struct {
	view        *meta.View
	expressions *expressionCache
}

// Version implements group.Topics.
func (t topics) Version() group.TopicsVersion {
	return group.TopicsVersion{Deletions: t.view.Deletions(), Topics: t.view.TopicCount(), Partitions: t.view.PartitionCount()}
}

// Partitions implements group.Topics.
func (t topics) Partitions(name string) []record.Partition {
	topic := t.view.TopicByName(name)
	if topic == nil {
		return nil
	}
	partitions := make([]record.Partition, len(topic.Partitions))
	for i := range topic.Partitions {
		partitions[i] = topic.Partitions[i].Partition
	}
	return partitions
}

// Find implements group.Topics.
func (t topics) Find(partition record.Partition) (name string, index int32, ok bool) {
	topic, index := t.view.Partition(partition)
	if topic == nil {
		return "", 0, false
	}
	return topic.Name, index, true
}

// Knows implements group.Topics.
func (t topics) Knows(partition record.Partition) bool {
	topic, _ := t.view.Partition(partition)
	return topic != nil || t.view.IsDeleted(partition)
}

// Match implements group.Topics.
func (t topics) Match(expression string) ([]string, error) { return t.expressions.match(t, expression) }

// An expressionCache has the topics that regular expressions match. Matching all topics may take long, so it is done before a request
// takes the coordinator's lock: see refresh.
type expressionCache struct {
	refreshing sync.Mutex // guards the work of refresh: others wait for its result and do not do the same

	mu      sync.Mutex // guards the fields below
	version group.TopicsVersion
	matches map[string]*expressionMatch
	topics  int // of all matches, and one for each expression
}

type expressionMatch struct {
	topics []string
	used   bool // since the last refresh
}

// refresh matches the expressions that are in use again if topics have changed.
func (c *expressionCache) refresh(t topics) {
	if c.isFresh(t.Version()) {
		return
	}
	c.refreshing.Lock()
	defer c.refreshing.Unlock()
	c.mu.Lock()
	var inUse []string
	if c.version != t.Version() {
		for expression, match := range c.matches {
			if match.used {
				inUse = append(inUse, expression)
			}
		}
	}
	c.mu.Unlock()
	fresh, size := map[string]*expressionMatch{}, 0
	for _, expression := range inUse {
		if matches, err := t.matchAll(expression); err == nil {
			fresh[expression] = &expressionMatch{topics: matches}
			size += len(matches) + 1
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version != t.Version() {
		c.version, c.matches, c.topics = t.Version(), fresh, size
	}
}

// isFresh reports whether there is nothing to match again.
func (c *expressionCache) isFresh(version group.TopicsVersion) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.matches) == 0 {
		c.version, c.matches, c.topics = version, map[string]*expressionMatch{}, 0
	}
	return c.version == version
}

// match returns the topics that an expression matches.
func (c *expressionCache) match(t topics, expression string) ([]string, error) {
	c.mu.Lock()
	if match := c.matches[expression]; match != nil && c.version == t.Version() {
		match.used = true
		c.mu.Unlock()
		return match.topics, nil
	}
	c.mu.Unlock()
	matches, err := t.matchAll(expression)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version != t.Version() || c.matches == nil {
		return matches, nil
	}
	size := len(matches) + 1 + len(expression)/16
	if c.topics += size; c.topics > maxCachedTopics { // those that are in use come back
		clear(c.matches)
		c.topics = size
	}
	c.matches[expression] = &expressionMatch{topics: matches, used: true}
	return matches, nil
}

// matchAll returns the topics whose whole name matches an expression, internal ones among them, as in Kafka: clients that do not want those
// leave them out themselves.
func (t topics) matchAll(expression string) ([]string, error) {
	compiled, err := group.CompileExpression(expression)
	if err != nil {
		return nil, err
	}
	var matches []string
	for topic := range t.view.Topics() {
		if compiled.MatchString(topic.Name) {
			matches = append(matches, topic.Name)
		}
	}
	return matches, nil
}
