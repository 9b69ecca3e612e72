package httpapi

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	contentEventStream = "text/event-stream"
	lastEventID        = "Last-Event-ID"

	// flushBytes is the usual size of a flush while a subscriber catches up.
	flushBytes = 256 << 10
	// freeFlushBytes is the size up to which a flush takes nothing from the shared memory. When slow
	// subscribers hold that memory, the others continue with flushes of this size.
	freeFlushBytes = 16 << 10
	// A subscriber is stalled if it needs more than stallTimeout to accept stallBytes.
	stallBytes   = 64 << 10
	stallTimeout = time.Second
)

// subscriptions starts subscribers, and has what they share.
type subscriptions struct {
	guard   *guard
	history *histories
	quotas  func() *access.Quotas // see Config.Quotas
	meters  *access.Meters
	logger  *slog.Logger

	limit, limitPerIP int // which httpserver enforces
	scheduler         *subscription.Scheduler
	memory            *budget.Budget // for flushes above freeFlushBytes
	totalMemory       int
	flushes           *flushes
	holders           sync.Map // for each *subscriber that holds memory, when its current write began

	open                        *metrics.Gauge
	events, rejected, sentBytes *metrics.Counter
}

func newSubscriptions(config *Config, g *guard, h *histories, sentBytes *metrics.Counter) *subscriptions {
	registry, memory := config.Metrics, budget.New(int64(config.MaxBytesInFlight))
	return &subscriptions{
		guard: g, history: h, quotas: config.Quotas, meters: config.Meters, logger: config.Logger,
		limit: config.MaxSubscriptions, limitPerIP: config.MaxSubscriptionsPerIP,
		memory: memory, totalMemory: config.MaxBytesInFlight, sentBytes: sentBytes,
		scheduler: subscription.NewScheduler(max(2, runtime.GOMAXPROCS(0)/2)),
		flushes:   &flushes{seed: maphash.MakeSeed(), byHash: map[uint64]*sharedFlush{}},
		open:      registry.Gauge("stela_http_subscriptions", "Open subscriptions to topics and streams."),
		events:    registry.Counter("stela_http_subscription_events_total", "Events sent to subscribers."),
		rejected:  registry.Counter("stela_http_subscriptions_rejected_total", "Subscriptions rejected because too many were open."),
	}
}

// wantsEventStream reports whether a request prefers server-sent events to a page.
func wantsEventStream(r *httpserver.Request) bool {
	return r.HTTP.IsGet() && prefersToPage(r.Header("Accept"), func(media string) bool { return media == contentEventStream })
}

// checkSubscribable rejects the parameters that only a single read can honor.
func checkSubscribable(r *httpserver.Request) error {
	for _, name := range []string{"direction", "limit", "until", "minVersion"} {
		if r.HTTP.QueryArgs().Has(name) {
			return newProblem(fasthttp.StatusNotAcceptable, "not-acceptable", "not acceptable",
				"a subscription runs forward and has no end; remove the parameter %s, or do not ask for %s", name, contentEventStream)
		}
	}
	return nil
}

// start turns the response into server-sent events from a reader.
func (s *subscriptions) start(r *httpserver.Request, reader subscription.Reader) error {
	to := &subscriber{shared: s, topic: r.Variable("topic"), user: access.Anonymous.Name(), grant: s.guard.grantOf(r, access.Read, topicOf(r))}
	to.room = s.memory.NewReservation(freeFlushBytes)
	_, to.oneStream = reader.(*subscription.StreamReader)
	if to.grant != nil {
		to.user = to.grant.client.Principal.Name()
	}
	err := r.Stream(func(ctx context.Context, w io.WriteCloser) {
		s.open.Add(1)
		defer s.open.Add(-1)
		defer to.room.Release()
		to.out = w
		if err := s.scheduler.Follow(ctx, reader, to); !errors.Is(err, errSubscriberGone) {
			_, _ = w.Write(problemMessage(asProblem(s.logger, err))) // The connection is closed in any case.
		}
	})
	if err != nil {
		s.rejected.Add(1)
		return outOfMemory("too many subscriptions: a node allows %d, and %d from one address; use another node",
			s.limit, s.limitPerIP)
	}
	header := &r.HTTP.Response.Header
	header.SetContentType(contentEventStream)
	header.Set("Cache-Control", "no-store")
	header.Set("X-Accel-Buffering", "no") // Otherwise nginx holds events back.
	return nil
}

// problemMessage returns the last message of a subscription.
func problemMessage(p *problem) []byte {
	return fmt.Appendf(nil, "event: problem\nretry: %d\ndata: %s\n", 1000*max(p.RetryAfter, 1), p.Document())
}

// keepSubscribersTrying sends the temporary failure of a subscription as a message with status
// 200. An EventSource reconnects after that, but gives up for good after any other status.
func keepSubscribersTrying(logger *slog.Logger, next httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		err := next(r)
		if err == nil || !wantsEventStream(r) || r.IsStream() {
			return err
		}
		p := asProblem(logger, err)
		if p.RetryAfter == 0 {
			return err
		}
		r.HTTP.Response.Header.Set("Cache-Control", "no-store")
		r.HTTP.Success(contentEventStream, problemMessage(p))
		r.HTTP.SetStatusCode(fasthttp.StatusOK)
		return nil
	}
}
