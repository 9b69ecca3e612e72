package httpapi

import (
	"math"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// subscribe sends the events of one stream as server-sent events.
func (h *streamHandler) subscribe(r *httpserver.Request) error {
	if err := checkSubscribable(r); err != nil {
		return err
	}
	query, err := parseFilterQuery(r, "from", "type")
	if err != nil {
		return badRequest("%v", err)
	}
	key, from := []byte(r.Variable("stream")), int64(0)
	id, counted := history.Cut(r.Header(lastEventID))
	switch {
	case len(key) > broker.MaxKeyBytes:
		return badRequest("the stream's name has %d bytes, limit %d", len(key), broker.MaxKeyBytes)
	case id == "-1": // The subscriber has seen an empty stream.
	case id != "":
		if from, err = parseVersion(id); err != nil {
			return badRequest("%s %v", lastEventID, err)
		}
		from = min(from, math.MaxInt64-1) + 1
	case query.Get("from") == "end":
		from = -1
	case query.Has("from"):
		if from, err = parseVersion(query.Get("from")); err != nil {
			return badRequest("from %v, and not end", err)
		}
	}
	topic, err := h.store.appliedTopic(r.Variable("topic"))
	if err != nil {
		return err
	}
	if id == "" {
		counted = h.history.of(r)
	}
	if err := h.history.checkVersion(r, counted, string(key), from-1); err != nil {
		return err
	}
	reader, err := subscription.NewStreamReader(topic, key, from, filterOf(ofTypes(query["type"])))
	if err != nil {
		return err
	}
	return h.subscriptions.start(r, reader)
}
