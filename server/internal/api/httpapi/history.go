package httpapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// Cursors, event ids and entity tags are marked with the history in which they were counted. Plain
// numbers belong to the history of the request's header, or else to the present one. Handlers check
// both here, so the layers below know only one history.

// lineage is complete once the node knows any topic, because both arrive in one snapshot.
func (s *Server) lineage() history.Lineage {
	if s.config.Broker == nil {
		return nil
	}
	return s.config.Broker.View().Lineage()
}

// mark ties a token to the present history.
func (s *Server) mark(token string) string { return s.lineage().Present().Mark(token) }

// withHistory validates the request's history header and sets that of the response.
func (s *Server) withHistory(handler httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		if text := r.Header(history.Header); text != "" {
			if _, err := history.Parse(text); err != nil {
				return badRequest("%s: %v", history.Header, err)
			}
		}
		err := handler(r)
		if present := s.lineage().Present(); present != history.Original {
			r.SetHeader(history.Header, present.String())
		}
		return err
	}
}

// historyOf returns the history of a request's plain numbers.
func (s *Server) historyOf(r *httpserver.Request) history.ID {
	if text := r.Header(history.Header); text != "" {
		id, _ := history.Parse(text) // withHistory has validated it.
		return id
	}
	return s.lineage().Present()
}

// checkVersion returns an error unless a stream of the request's topic has the same event at a
// version as it had in a history. A negative version names no event.
func (s *Server) checkVersion(r *httpserver.Request, id history.ID, stream string, version int64) error {
	if version < 0 || id == s.lineage().Present() {
		return nil
	}
	topic, err := s.broker.appliedTopic(r.Variable("topic"))
	if err != nil {
		return err
	}
	return checkSharedVersion(r.Context, s.lineage(), id, topic, []byte(stream), version)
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

// resolveTags adds the versions of those entity tags to their lists that the present history shares.
// If-Match fails with the cause if all its tags are lost.
func (s *Server) resolveTags(r *httpserver.Request, match, noneMatch *tagList) error {
	if listed := len(match.tags) + len(noneMatch.tags); listed > maxListedVersions && len(s.lineage()) > 0 {
		return badRequest("if-match and if-none-match list %d versions, limit %d", listed, maxListedVersions)
	}
	for _, list := range []*tagList{match, noneMatch} {
		var lost error
		for _, tag := range list.tags {
			if tag.plain {
				tag.history = s.historyOf(r)
			}
			switch err := s.checkVersion(r, tag.history, r.Variable("stream"), tag.version); {
			case errors.Is(err, history.ErrLost):
				lost = err
			case err != nil:
				return err
			default:
				list.versions = append(list.versions, tag.version)
			}
		}
		slices.Sort(list.versions)
		if list.versions = slices.Compact(list.versions); list == match && lost != nil && len(list.versions) == 0 && !list.star {
			p := s.toProblem(lost)
			p.Status = fasthttp.StatusPreconditionFailed
			return p
		}
	}
	return nil
}

// conditionsOf returns the conditions of a request that changes a stream.
func (s *Server) conditionsOf(r *httpserver.Request) (appendConditions, error) {
	c, err := parseAppendConditions(&r.HTTP.Request.Header, s.broker.topicID(r.Variable("topic")))
	if err != nil {
		return c, badRequest("%v", err)
	}
	if c.hasTags() {
		err = s.resolveTags(r, &c.match, &c.noneMatch)
	} else {
		err = s.checkVersion(r, s.historyOf(r), r.Variable("stream"), int64(c.expected))
	}
	return c, err
}
