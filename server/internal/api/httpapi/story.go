package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A storyHandler finds the records that concern one key or correlation id.
type storyHandler struct {
	broker  *broker.Broker
	guard   *guard
	history *histories
	scans   *scans
	cursors *cursorStore
}

func (h *storyHandler) addRoutes(routes *router) {
	routes.addThrottled("GET", "/v1/story", "story", permission{readsTopics: true}, access.ConsumerByteRate,
		routes.onceCaughtUp(h.read))
}

// storyCursorKind starts the cursors of stories.
const storyCursorKind = "y."

// read returns a page of the records that concern one key or correlation id, from all topics that
// the client may read.
func (h *storyHandler) read(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "id", "after", "follow", "limit", "clip")
	if err != nil {
		return badRequest("%v", err)
	}
	if query["id"] == "" {
		return badRequest("name a key or a correlation id, as in ?id=order-17")
	}
	follow, follows := query["follow"]
	if follows && follow != "all" && follow != "new" {
		return badRequest("follow is %q; expected all or new", follow)
	}
	limits, err := parsePageLimits(query)
	if err != nil {
		return badRequest("%v", err)
	}
	from, err := h.parseCursor(query["after"])
	if err != nil {
		return cursorProblem(err)
	}
	if query["after"] != "" && follows != (from.Tail != nil) {
		return badRequest("pass follow with every page of a story, or with none")
	}
	return h.scans.respondDecoded(r, contentJSON, limits, func(
		ctx context.Context, room *budget.Reservation, limits browse.Limits,
	) (scanResult, error) {
		revisions := map[string]string{}
		story := browse.Story{ID: query["id"], Open: func(name string) (browse.Topic, error) {
			topic, err := h.broker.AppliedRecords(name)
			if err == nil && revisions[name] == "" {
				revisions[name], err = h.history.revisionOf(name)
			}
			return topic, err
		}}
		topicsHidden := false
		for topic := range h.broker.View().Topics() {
			switch {
			case meta.IsInternal(topic.Name):
			case !h.guard.allows(r, access.Read, topicNamed(topic.Name)):
				topicsHidden = true
			default:
				story.Topics = append(story.Topics, browse.StoryTopic{
					Name: topic.Name, ID: base64.RawURLEncoding.EncodeToString(topic.ID[:]),
					Partitions: len(topic.Partitions), EventStore: topic.Options.EventStore,
				})
			}
		}
		var page browse.StoryPage
		var err error
		if follows {
			page, err = story.Follow(ctx, from, limits, follow == "new")
		} else {
			page, err = story.Read(ctx, from, limits)
		}
		if err != nil {
			return scanResult{}, err
		}
		body, err := h.encode(room, &page, len(story.Topics), topicsHidden, revisions)
		return scanResult{body: body, scanned: page.ScannedBytes}, err
	})
}

func (h *storyHandler) encode(
	room *budget.Reservation, page *browse.StoryPage, topics int, topicsHidden bool, revisions map[string]string,
) ([]byte, error) {
	b := []byte(`{"records":[`)
	for i := range page.Records {
		if i > 0 {
			b = append(b, ',')
		}
		if err := reserveRecord(room, len(b), &page.Records[i].Record); err != nil {
			return nil, err
		}
		b = appendRecord(b, &page.Records[i].Record)
		topic := page.Records[i].Topic
		b = append(appendMember(appendMember(b[:len(b)-1], "topic", topic), "revision", revisions[topic]), '}')
	}
	b = fmt.Appendf(b, `],"scanned":%d,"topics":%d,"topicsLeft":%d,"partial":%t`, page.Scanned, topics, page.TopicsLeft, page.Next.Partial)
	if topicsHidden {
		b = append(b, `,"topicsHidden":true`...)
	}
	if page.Next.Tail != nil {
		b = fmt.Appendf(b, `,"follow":{"hasStreams":%t,"searched":%t,"topicsBehind":%d,"topicsUnfollowed":%d}`,
			page.Next.HasStreams(), page.Next.Done(), page.TopicsBehind, page.TopicsUnfollowed)
	}
	if !page.Next.Done() || page.Next.Tail != nil {
		position, err := json.Marshal(page.Next)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errInternal, err)
		}
		b = appendMember(b, "next", h.cursors.shorten(storyCursorKind+h.history.mark(base64.RawURLEncoding.EncodeToString(position))))
	}
	return append(b, '}', '\n'), nil
}

func (h *storyHandler) parseCursor(cursor string) (from browse.StoryPosition, err error) {
	if cursor == "" {
		return from, nil
	}
	if cursor, err = h.cursors.expand(cursor, storyCursorKind); err != nil {
		return from, err
	}
	cursor, id := history.Cut(cursor)
	position, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || json.Unmarshal(position, &from) != nil || !from.Valid() {
		return from, fmt.Errorf("%w: pass the member next of the previous page", subscription.ErrInvalidCursor)
	}
	if id != h.history.lineage().Present() { // It also stands for the topics that the story has finished.
		return from, fmt.Errorf("%w: start again without the cursor", history.ErrLost)
	}
	return from, nil
}
