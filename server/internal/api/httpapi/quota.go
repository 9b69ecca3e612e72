package httpapi

import (
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Appends and reads count towards the quotas of Kafka's clients. As there, a request that exceeds one succeeds, and the client has to
// wait afterwards. Since HTTP has no way to say so in a successful response, later requests are refused until then, with 429.
// A retry may come on another connection, so the requests from one address share a turn.

// quotaUse is what the client of a request may use, and for how long the request has kept a core busy. Without quotas it is nil, and its
// methods do nothing.
type quotaUse struct {
	meters      *access.Meters
	bytes, busy access.Limit
	reserved    int       // bytes that are counted although the body is not read yet
	started     time.Time // zero while the request waits for something
	took        time.Duration
}

// quotaKey is the key of a request's *quotaUse among its user values.
type quotaKey struct{}

func quotaOf(r *httpserver.Request) *quotaUse {
	u, _ := r.HTTP.UserValue(quotaKey{}).(*quotaUse)
	return u
}

// A throttler holds clients to their quotas, and counts the node's traffic.
type throttler struct {
	quotas       func() *access.Quotas // see Config.Quotas
	meters       *access.Meters
	guard        *guard
	maxBodyBytes int
	counted      *metrics.HTTP
	throttled    *metrics.Counter
}

func newThrottler(config *Config, g *guard, counted *metrics.HTTP) *throttler {
	return &throttler{
		quotas: config.Quotas, meters: config.Meters, guard: g, maxBodyBytes: config.MaxBodyBytes, counted: counted,
		throttled: config.Metrics.Counter("stela_http_throttled_requests_total", "HTTP requests rejected because their client had exceeded a quota."),
	}
}

// throttle returns a handler that refuses clients above their quota, for bytes of the given type or for time.
// With the type RequestPercentage, only time counts.
func (th *throttler) throttle(t access.QuotaType, next httpserver.Handler) httpserver.Handler {
	next = th.countBytes(t, next)
	return func(r *httpserver.Request) error {
		quotas := th.quotas()
		if quotas == nil {
			return next(r)
		}
		user := th.guard.userOf(r)
		const clientID = "" // HTTP has none
		u := &quotaUse{
			meters: th.meters,
			bytes:  quotas.ForClient(t, user, clientID), busy: quotas.ForClient(access.RequestPercentage, user, clientID),
		}
		// Without this, any number of simultaneous appends would be within the quota.
		if size := r.HTTP.Request.Header.ContentLength(); t == access.ProducerByteRate && size > 0 && size <= th.maxBodyBytes {
			u.reserved = size
		}
		limit, wait := &u.busy, u.meters.Add(&u.busy, 0)
		if wait == 0 {
			limit, wait = &u.bytes, u.meters.Admit(&u.bytes, r.RemoteHost(), float64(u.reserved))
		}
		if wait > 0 {
			return th.exceeded(user, limit, wait)
		}
		r.HTTP.SetUserValue(quotaKey{}, u)
		u.started = time.Now()
		defer func() {
			u.pause()
			u.meters.Add(&u.busy, 100*u.took.Seconds())
			if u.reserved > 0 { // the body was not read
				u.add(0)
			}
		}()
		return next(r)
	}
}

func (th *throttler) exceeded(user string, limit *access.Limit, wait time.Duration) *problem {
	th.throttled.Add(1)
	p := newProblem(fasthttp.StatusTooManyRequests, "quota-exceeded", "the client has exceeded its quota",
		"%s of user %s is %g", limit.Type, truncate(user), limit.Value)
	p.RetryAfter = int((wait + time.Second - 1) / time.Second)
	return p
}

// countMutations counts the partitions that a request creates or deletes, or rejects it because the
// client has exceeded that quota.
func (th *throttler) countMutations(r *httpserver.Request, partitions int) error {
	quotas := th.quotas()
	if quotas == nil || partitions <= 0 {
		return nil
	}
	user := th.guard.userOf(r)
	limit := quotas.ForClient(access.ControllerMutationRate, user, "")
	if wait := th.meters.Reserve(&limit, float64(partitions)); wait > 0 {
		return th.exceeded(user, &limit, wait)
	}
	return nil
}

// countBytes returns a handler that adds what it has received or sent to the node's traffic.
func (th *throttler) countBytes(t access.QuotaType, next httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		err := next(r)
		if t == access.ProducerByteRate {
			th.counted.ReceivedBytes.Add(int64(max(0, r.HTTP.Request.Header.ContentLength())))
		} else if t == access.ConsumerByteRate {
			th.counted.SentBytes.Add(int64(max(0, r.HTTP.Response.Header.ContentLength())))
		}
		return err
	}
}

// pause stops the request's time until resume is called, while it waits for something.
func (u *quotaUse) pause() (resume func()) {
	if u == nil {
		return func() {}
	}
	if !u.started.IsZero() {
		u.took += time.Since(u.started)
		u.started = time.Time{}
	}
	return func() { u.started = time.Now() }
}

// add counts the bytes of a request or response.
func (u *quotaUse) add(bytes int) {
	if u != nil {
		u.meters.Add(&u.bytes, float64(bytes-u.reserved))
		u.reserved = 0
	}
}

// readable returns how many bytes a response may have, at most the given number.
func (u *quotaUse) readable(most int) int {
	if u == nil {
		return most
	}
	return u.bytes.AtOnce(most)
}

// A reset needs only a consumer's permissions, and must not push other changes out of the audit
// log. A user may therefore carry out one per second, and it counts again for each movesPerReset.
const movesPerReset = 25

func (th *throttler) admitReset(r *httpserver.Request, moves int) error {
	if th.guard.allows(r, access.Alter, access.TheCluster) {
		return nil
	}
	limit := access.Limit{Type: access.ControllerMutationRate, Value: 1, User: th.guard.userOf(r), ClientID: r.Route()}
	wait := th.meters.Reserve(&limit, float64(1+moves/movesPerReset))
	if wait == 0 {
		return nil
	}
	p := th.exceeded(limit.User, &limit, wait)
	p.Detail = "too many resets; consumers commit their offsets over Kafka's protocol"
	return p
}
