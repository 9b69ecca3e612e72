package httpapi

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// Cursors, event ids and entity tags are marked with the history in which they were counted. Plain
// numbers belong to the history of the request's header, or else to the present one. Handlers check
// both here, so the layers below know only one history.

// histories marks the positions that clients get with the present history, and checks those that they send.
type histories struct {
	broker       *broker.Broker // nil in some tests
	appliedTopic func(name string) (subscription.Topic, error)
}

// lineage is complete once the node knows any topic, because both arrive in one snapshot.
func (h *histories) lineage() history.Lineage {
	if h.broker == nil {
		return nil
	}
	return h.broker.View().Lineage()
}

// mark ties a token to the present history.
func (h *histories) mark(token string) string { return h.lineage().Present().Mark(token) }

// withHeader validates the request's history header and sets that of the response.
func (h *histories) withHeader(handler httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		if text := r.Header(history.Header); text != "" {
			if _, err := history.Parse(text); err != nil {
				return badRequest("%s: %v", history.Header, err)
			}
		}
		err := handler(r)
		if present := h.lineage().Present(); present != history.Original {
			r.SetHeader(history.Header, present.String())
		}
		return err
	}
}

// of returns the history of a request's plain numbers.
func (h *histories) of(r *httpserver.Request) history.ID {
	if text := r.Header(history.Header); text != "" {
		id, _ := history.Parse(text) // withHeader has validated it.
		return id
	}
	return h.lineage().Present()
}

// checkVersion returns an error unless a stream of the request's topic has the same event at a
// version as it had in a history. A negative version names no event.
func (h *histories) checkVersion(r *httpserver.Request, id history.ID, stream string, version int64) error {
	if version < 0 || id == h.lineage().Present() {
		return nil
	}
	topic, err := h.appliedTopic(r.Variable("topic"))
	if err != nil {
		return err
	}
	return checkSharedVersion(r.Context, h.lineage(), id, topic, []byte(stream), version)
}

func checkSharedVersion(ctx context.Context, lineage history.Lineage, id history.ID, topic subscription.Topic, key []byte, version int64) error {
	if id == lineage.Present() { // The node has got its metadata only just now.
		return nil
	}
	partition := streams.PartitionFor(key, topic.Partitions())
	end := record.Offset(lineage.SharedEnd(id, topic.ID(), partition))
	if err := subscription.AwaitOffset(ctx, topic, partition, end); err != nil {
		return cursorProblem(err)
	}
	found, err := topic.Versions(partition, key, version, 1, false)
	if err == nil && (len(found) == 0 || found[0].Offset >= end) {
		err = fmt.Errorf("%w: discard what you know of stream %q at version %d, and read it again", history.ErrLost, truncate(string(key)), version)
	}
	return err
}

// checkPlace returns an error if the client knows an offset from before a restore, after which it may
// belong to another message. The topic may be nil.
func (h *histories) checkPlace(r *httpserver.Request, topic *meta.Topic, partition int32, offset record.Offset) error {
	if topic == nil {
		return nil
	}
	return h.lineage().Check(h.of(r), topic.ID, partition, int64(offset)+1)
}

// revisionOf returns a text that changes whenever records that were read from a topic may have become different.
// The part before the slash changes with a restore or a new topic, and the rest with an erasure. Callers take it
// before they read, so that a change during the read shows in the next revision.
func (h *histories) revisionOf(name string) (string, error) {
	topic := h.broker.View().TopicByName(name)
	if topic == nil {
		return "", fmt.Errorf("topic %q: %w", name, apierr.ErrUnknownTopicOrPartition)
	}
	redactions, err := h.broker.Redactions(topic)
	return fmt.Sprintf("%s/%d", h.mark(hex.EncodeToString(topic.ID[:])), redactions), err
}
