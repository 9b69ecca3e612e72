package client

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// tagsAttribute is the extension attribute that holds an event's tags, separated by commas.
const tagsAttribute = "tags"

// Tags returns the tags of the event, which are stored in its extension attribute "tags".
func (e *Event) Tags() []string {
	var tags []string
	for tag := range strings.SplitSeq(e.Extension(tagsAttribute), ",") {
		if tag = strings.TrimSpace(tag); tag != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

// SetTags replaces the tags of the event. A tag names something that the event concerns, such as
// "student:ada". It is not empty, has no comma, and neither starts nor ends with a space. A topic
// with eventstore.tags accepts up to 16 tags of up to 255 bytes on an event.
func (e *Event) SetTags(tags ...string) error {
	if err := checkTags(tags); err != nil {
		return err
	}
	// Copies of the event share the old slice.
	e.Extensions = slices.DeleteFunc(slices.Clone(e.Extensions), func(a Attribute) bool { return a.Name == tagsAttribute })
	if len(tags) > 0 {
		e.Extensions = append(e.Extensions, Attribute{Name: tagsAttribute, Value: strings.Join(tags, ",")})
	}
	return nil
}

// checkTags rejects tags that would be stored as other tags, so that no condition would find them.
func checkTags(tags []string) error {
	for _, tag := range tags {
		if tag == "" || strings.Contains(tag, ",") || strings.TrimSpace(tag) != tag || !utf8.ValidString(tag) {
			return fmt.Errorf("invalid tag %.100q: use UTF-8 text without commas and without spaces at either end", tag)
		}
	}
	return nil
}

// A Query selects the events that match at least one of its items. Without items, it selects all
// events. It may have up to 64 items.
type Query []QueryItem

// A QueryItem matches the events that have one of its types and all of its tags.
type QueryItem struct {
	Types []string `json:"types,omitempty"` // up to 32 exact names; empty: any type
	Tags  []string `json:"tags,omitempty"`  // up to 16
}

// A queryDocument is a Query in the format of the HTTP API.
type queryDocument struct {
	Items Query `json:"items,omitempty"`
}

func (q Query) check() error {
	for _, item := range q {
		if err := checkTags(item.Tags); err != nil {
			return err
		}
	}
	return nil
}
