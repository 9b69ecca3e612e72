package httpapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A replayHandler replays streams for the services that fold them.
type replayHandler struct {
	broker    *broker.Broker
	history   *histories
	coldReads *coldReads
}

func (h *replayHandler) addRoutes(routes *router) {
	routes.addThrottled("GET", topicPattern+"/replay", "stream_replay", onTopic(access.Read), access.ConsumerByteRate, h.replay)
}

// maxReplayedStreams bounds the streams of one request.
const maxReplayedStreams = 256

// A replayedStream is one stream of a request, with the first version to return.
type replayedStream struct {
	key  []byte
	from int64
}

// replay returns the stored records of several streams as a Kafka consumer gets them, which includes
// truncated events. It reads this node's replica, so that one request serves all partitions.
func (h *replayHandler) replay(r *httpserver.Request) error {
	wanted, current, err := parseReplay(string(r.HTTP.URI().QueryString()))
	if err != nil {
		return badRequest("%v", err)
	}
	topic, err := h.broker.AppliedTopic(r.Variable("topic"))
	if err != nil {
		return err
	}
	for _, stream := range wanted {
		if err := h.history.checkVersion(r, h.history.of(r), string(stream.key), stream.from-1); err != nil {
			return err
		}
	}
	if current {
		if err := h.awaitLeaders(r, topic, wanted); err != nil {
			return definite(cursorProblem(err))
		}
	}
	err = h.coldReads.respond(r, func(ctx context.Context, room *budget.Reservation, _ bool) (body []byte, _ error) {
		most := max(1, h.coldReads.pageBytes(r))
		// A page is no larger in this format than in memory.
		reserve := func(bytes int) error { return room.Grow(len(body) + bytes) }
		for _, stream := range wanted {
			page, err := subscription.ReplayStream(ctx, topic, stream.key, stream.from, most-len(body), reserve)
			if len(wanted) > 1 && (errors.Is(err, apierr.ErrLoading) || errors.Is(err, apierr.ErrStorage)) {
				page, err = subscription.Page{More: true}, nil // The client asks for it alone, so that it delays no other.
			}
			if err != nil {
				return nil, definite(err)
			}
			body = appendReplayed(body, &page)
		}
		return body, nil
	})
	if err == nil {
		r.HTTP.Response.Header.SetContentType("application/octet-stream")
	}
	return err
}

func parseReplay(text string) (wanted []replayedStream, current bool, err error) {
	query, err := url.ParseQuery(text)
	if err != nil {
		return nil, false, fmt.Errorf("query: %w", err)
	}
	if n := len(query["stream"]); n > maxReplayedStreams {
		return nil, false, fmt.Errorf("%d streams, limit %d", n, maxReplayedStreams)
	}
	for _, value := range query["stream"] {
		version, key, found := strings.Cut(value, ":")
		from, err := parseVersion(version)
		if err != nil || !found || len(key) > broker.MaxKeyBytes {
			return nil, false, fmt.Errorf("stream %q: wanted a version and a key of at most %d bytes, as in 0:order-7", truncate(value), broker.MaxKeyBytes)
		}
		wanted = append(wanted, replayedStream{[]byte(key), from})
	}
	query.Del("stream")
	if value := query.Get("current"); query.Has("current") && value != "true" && value != "false" {
		err = fmt.Errorf("current %q: wanted true or false", truncate(value))
	}
	return wanted, query.Get("current") == "true", cmp.Or(err, checkParameters(query, []string{"stream", "current"}))
}

// awaitLeaders waits until this node has every acknowledged event of the streams.
func (h *replayHandler) awaitLeaders(r *httpserver.Request, topic subscription.Topic, wanted []replayedStream) error {
	defer quotaOf(r).pause()()
	b := h.broker
	if err := b.CheckQuorum(); err != nil {
		return err
	}
	described := b.View().TopicByName(r.Variable("topic"))
	if described == nil || described.ID != topic.ID() {
		return apierr.ErrUnknownTopicOrPartition
	}
	partitions := map[int32]bool{}
	for _, stream := range wanted {
		partitions[streams.PartitionFor(stream.key, topic.Partitions())] = true
	}
	var group errgroup.Group
	group.SetLimit(8) // A leader takes a limited number of calls from one node.
	for partition := range partitions {
		group.Go(func() error {
			end, err := b.Streams().PartitionEnd(r.Context, described, partition)
			if err != nil {
				return err
			}
			return subscription.AwaitOffset(r.Context, topic, partition, end)
		})
	}
	return group.Wait()
}

// appendReplayed appends one stream's part of a response, in the format of docs/reference/http.md.
func appendReplayed(b []byte, page *subscription.Page) []byte {
	var more byte
	if page.More {
		more = 1
	}
	b = binary.AppendVarint(append(b, more), int64(len(page.Events)))
	for i := range page.Events {
		e := &page.Events[i]
		for _, number := range [...]int64{e.Version, int64(e.Partition), int64(e.Offset), e.Timestamp} {
			b = binary.AppendVarint(b, number)
		}
		b = binary.AppendVarint(appendNullable(b, e.Value), int64(len(e.Headers)))
		for _, h := range e.Headers {
			b = appendNullable(appendNullable(b, h.Key), h.Value)
		}
	}
	return b
}

func appendNullable(b, value []byte) []byte {
	if value == nil {
		return binary.AppendVarint(b, -1)
	}
	return append(binary.AppendVarint(b, int64(len(value))), value...)
}
