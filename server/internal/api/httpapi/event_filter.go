package httpapi

import (
	"bytes"
	"errors"
	"net/url"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// parseSelection returns the query that the parameters type and tag, or else query, describe.
func parseSelection(parameters url.Values) (query tags.Query, err error) {
	switch {
	case parameters.Has("query") && (parameters.Has("type") || parameters.Has("tag")):
		return query, errors.New("query cannot be combined with type or tag; name them in its items")
	case parameters.Has("query"):
		text := []byte(parameters.Get("query"))
		if checkJSON(text) != nil {
			return query, errors.New(`query is not JSON such as {"items":[{"types":["a"],"tags":["b"]}]}`)
		}
		if query, err = parseEventQuery(text); err != nil {
			return query, err
		}
	default:
		query = ofTypes(parameters["type"], parameters["tag"]...)
	}
	return query, query.Validate()
}

// ofTypes returns the query for the events that have any of the types and all required tags.
func ofTypes(types []string, required ...string) (query tags.Query) {
	for some := range slices.Chunk(types, tags.MaxTypes) {
		query.Items = append(query.Items, tags.Item{Types: some, Tags: required})
	}
	if len(types) == 0 && len(required) > 0 {
		query.Items = []tags.Item{{Tags: required}}
	}
	return query
}

// filterOf returns a filter for the events that a query selects.
func filterOf(query tags.Query) subscription.Filter {
	return func(e *subscription.Event) bool { return query.Matches(e.Headers, e.Value) }
}

// topicFilter is filterOf for the streams with a prefix. It skips the internal records of services unless
// the query names their type. A reader of one stream gets them, because it needs every version.
func topicFilter(prefix string, query tags.Query) subscription.Filter {
	start := []byte(prefix)
	wantsInternal := slices.ContainsFunc(query.Items, func(item tags.Item) bool { return slices.Contains(item.Types, meta.InternalEventType) })
	return func(e *subscription.Event) bool {
		return bytes.HasPrefix(e.Key, start) && query.Matches(e.Headers, e.Value) && (wantsInternal || !isInternal(e))
	}
}

func isInternal(e *subscription.Event) bool {
	eventType, _ := (&record.Record{Headers: e.Headers}).Header(headerPrefix + "type")
	return string(eventType) == meta.InternalEventType
}

// parseEventQuery parses a query from valid JSON.
func parseEventQuery(object []byte) (query tags.Query, err error) {
	top, err := namedMembers("the query", object, "items")
	if err != nil {
		return query, err
	}
	query.Items, err = parseArray("items", top[0], tags.MaxItems, func(object []byte) (item tags.Item, err error) {
		lists, err := namedMembers("an item of the query", object, "types", "tags")
		if err != nil {
			return item, err
		}
		if item.Types, err = parseArray("types", lists[0], tags.MaxTypes, parseName); err != nil {
			return item, err
		}
		item.Tags, err = parseArray("tags", lists[1], tags.MaxTags, parseName)
		return item, err
	})
	return query, err
}

func parseName(value []byte) (string, error) {
	if value[0] != '"' {
		return "", errors.New("types and tags must be strings")
	}
	return unquote(value), nil
}
