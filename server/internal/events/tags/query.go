package tags

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/log/record"
)

const (
	// MaxItems bounds the items of a query.
	MaxItems = 64
	// MaxTypes bounds the types of an item.
	MaxTypes = 32
)

// A Query selects the events that match any of its items, or all events if it has none.
type Query struct {
	Items []Item
}

// An Item selects the events that have any of its types and all of its tags. Without types, every
// type matches.
type Item struct {
	Types []string
	Tags  []string
}

// Validate rejects a query that exceeds a limit or names what no event can have. As a condition,
// the latter would silently protect nothing.
func (q Query) Validate() error {
	if len(q.Items) > MaxItems {
		return fmt.Errorf("the query has %d items, limit %d", len(q.Items), MaxItems)
	}
	for _, item := range q.Items {
		switch {
		case len(item.Types) > MaxTypes:
			return fmt.Errorf("the query lists %d types in one item, limit %d", len(item.Types), MaxTypes)
		case len(item.Tags) > MaxTags:
			return fmt.Errorf("the query lists %d tags in one item, limit %d", len(item.Tags), MaxTags)
		}
		for _, name := range item.Types {
			if name == "" || len(name) > cloudevents.MaxValueBytes {
				return fmt.Errorf("the query has a type of %d bytes, wanted 1 to %d", len(name), cloudevents.MaxValueBytes)
			}
		}
		for _, tag := range item.Tags {
			if tag == "" || len(tag) > MaxTagBytes {
				return fmt.Errorf("the query has a tag of %d bytes, wanted 1 to %d", len(tag), MaxTagBytes)
			}
			if strings.Contains(tag, ",") || strings.TrimSpace(tag) != tag {
				return fmt.Errorf("no event can have the tag %q; name each tag separately, without spaces around it", tag)
			}
		}
	}
	return nil
}

// Matches reports whether the query selects the event in a record.
func (q Query) Matches(headers []record.Header, value []byte) bool {
	if len(q.Items) == 0 {
		return true
	}
	eventType, list := Describe(headers, value)
	has := slices.AppendSeq(make([]string, 0, MaxTags), split(list))
	lacks := func(tag string) bool { return !slices.Contains(has, tag) }
	return slices.ContainsFunc(q.Items, func(item Item) bool {
		return (len(item.Types) == 0 || slices.Contains(item.Types, eventType)) && !slices.ContainsFunc(item.Tags, lacks)
	})
}

// Matcher returns the query in the form in which it searches an index.
func (q Query) Matcher() Matcher {
	m := make(Matcher, max(1, len(q.Items)))
	for i, item := range q.Items {
		// Tags come first, because they are usually rarer than types and end a search sooner.
		for _, tag := range item.Tags {
			m[i] = append(m[i], anyOf{hash(ofTag, tag)})
		}
		var types anyOf
		for _, name := range item.Types {
			types = append(types, hash(ofType, name))
		}
		if types != nil {
			m[i] = append(m[i], types)
		}
	}
	return m
}
