package kafka

import (
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Quotas work as in Kafka: a request that exceeds one is answered at once, the answer tells the client for how long it is throttled,
// and the connection is muted for that time. Each node enforces them for itself.
//
// Connections that share a quota take turns. A producer's turn comes when its own throttle time is over, whatever the others have sent
// meanwhile, and a Produce that arrives earlier waits unread. The quota still holds, because each throttle time covers all that the
// connections have sent so far. A Fetch can be answered without records, so consumers get their turns from access.Meters.Admit.
//
// A new connection never waits, because no response has told it why. Its client would time out and send the request again.
// A client that gives up on a request that does wait closes its connection, and the node then drops the request.
//
// A muted connection is one that looks busy with a request: its next request waits unread, and a timer ends that. So requests pay
// nothing for it, and a muted connection costs no more than an idle one.

const (
	// maxMute bounds how long a request other than Produce waits unread.
	maxMute = 30 * time.Second
	// maxAnnounced bounds the throttle time in answers. Clients keep to it, whatever happens to the quota meanwhile.
	maxAnnounced = 5 * time.Minute
)

// quotaUse is what a connection's client may use, and what its present request has used. Like authentication, it belongs to whoever
// handles the connection's requests, one at a time.
type quotaUse struct {
	connection *connection
	quotas     *access.Quotas // from which the limits were taken
	user       string
	clientID   string
	limits     [access.ConnectionCreationRate]access.Limit // by type

	produceLimit access.Limit // under which produceTurn was set
	produceTurn  time.Time    // before which no Produce is read
	turnIsTold   bool         // The request that set produceTurn gets a response.
	hasExceeded  bool         // The connection has been throttled at some time, so its requests may have waited.

	started   time.Time     // since when the request keeps a core busy; zero: it does not
	took      time.Duration // for how long it did before
	throttled time.Duration // for how long the client has to wait
}

// startQuota begins to measure a request.
func (c *connection) startQuota(quotas *access.Quotas, clientID string) *quotaUse {
	u := c.quota
	if u == nil {
		u = &quotaUse{connection: c}
		c.quota = u
	}
	u.started, u.took, u.throttled = time.Time{}, 0, 0
	user := access.Anonymous.Name()
	if c.server.config.Access != nil {
		user = c.client.Principal.Name()
	}
	if u.quotas != quotas || u.user != user || u.clientID != clientID {
		u.quotas, u.user, u.clientID = quotas, user, clientID
		for i := range u.limits {
			u.limits[i] = quotas.ForClient(access.QuotaType(i), user, clientID)
		}
	}
	return u
}

// add counts what the request has used. The client waits for the longest time of all quotas that it exceeds.
func (u *quotaUse) add(t access.QuotaType, used float64) (wait time.Duration) {
	server := u.connection.server
	if wait = server.meters.Add(&u.limits[t], used); wait > 0 {
		server.metrics.Throttled(t.String()).Observe(wait)
		u.throttled, u.hasExceeded = max(u.throttled, wait), true
	}
	return wait
}

// pause stops the request's time until resume, while it waits for something.
func (u *quotaUse) pause() {
	if !u.started.IsZero() {
		u.took += time.Since(u.started)
		u.started = time.Time{}
	}
}

func (u *quotaUse) resume() {
	if u.started.IsZero() {
		u.started = time.Now()
	}
}

// addTime counts the request's time.
func (u *quotaUse) addTime() {
	u.pause()
	u.add(access.RequestPercentage, 100*u.took.Seconds())
}

// milliseconds returns the throttle time for the answer.
func (u *quotaUse) milliseconds() int32 {
	if u == nil {
		return 0
	}
	return int32((min(u.throttled, maxAnnounced) + time.Millisecond - 1) / time.Millisecond)
}

// startQuota is connection.startQuota for requests that a handler answers.
func (r *request) startQuota() {
	if quotas := r.connection.server.quotas(); quotas != nil {
		r.quota = r.connection.startQuota(quotas, r.clientID)
		if r.key != keyJoinGroup && r.key != keySyncGroup { // which wait for other members
			r.quota.started = time.Now()
		}
	}
}

// finishQuota tells the client for how long it is throttled.
func (r *request) finishQuota(response kmsg.Response) {
	if r.quota == nil {
		return
	}
	r.quota.addTime()
	if out, ok := response.(kmsg.SetThrottleResponse); ok {
		out.SetThrottle(r.quota.milliseconds())
	}
}

// startProduceQuota prepares the connection's producer for quotas: only the time counts in which batches are checked and handed over.
func (c *connection) startProduceQuota(quotas *access.Quotas, clientID []byte) *quotaUse {
	var id string
	if u := c.quota; u != nil && u.clientID == string(clientID) {
		id = u.clientID // usually it is the same as in the previous request
	} else {
		id = string(clientID)
	}
	u := c.startQuota(quotas, id)
	if !c.producer.timed {
		send := c.producer.send
		c.producer.timed = true
		c.producer.send = func(batches []broker.ProduceBatch) {
			start := time.Now()
			send(batches)
			u.took += time.Since(start)
		}
	}
	return u
}

// throttleProduce counts a Produce request, sets the connection's next turn and returns the throttle time for the answer.
func (u *quotaUse) throttleProduce(bytes int, getsResponse bool) int32 {
	if wait := u.add(access.ProducerByteRate, float64(bytes)); wait > 0 {
		u.produceLimit = u.limits[access.ProducerByteRate]
		u.produceTurn, u.turnIsTold = time.Now().Add(min(wait, maxAnnounced)), getsResponse
	}
	u.addTime()
	return u.milliseconds()
}

// awaitProduceTurn waits until the connection may produce again, or its quota is changed. An error closes the connection.
//
// A client that wants no responses cannot be told its turn, but neither can it time out. So its requests wait, and are
// stored even if it has left, as in Kafka.
func (u *quotaUse) awaitProduceTurn(getsResponse bool) error {
	c := u.connection
	for u.produceLimit == u.limits[access.ProducerByteRate] && (u.turnIsTold || !getsResponse) {
		wait := time.Until(u.produceTurn)
		if wait <= 0 {
			return nil
		}
		if getsResponse && c.hasGivenUp() || sleep.For(c.ctx, min(wait, time.Second)) != nil {
			return net.ErrClosed
		}
		c.reader.bytesBeforeDeadline = 0 // The wait does not count against the client's time to send the request.
		quotas := c.server.quotas()
		if quotas == nil {
			return nil
		}
		c.startQuota(quotas, u.clientID)
	}
	return nil
}

// mayHaveWaited reports whether a quota may have held back the connection's present request.
func (c *connection) mayHaveWaited() bool { return c.quota != nil && c.quota.hasExceeded }

// hasGivenUp reports whether the client of a request that may have waited has closed its connection. The client takes
// that request for failed, and has probably sent it again. Other connections are spared the system call.
func (c *connection) hasGivenUp() bool { return c.mayHaveWaited() && network.PeerHasClosed(c.conn) }

// mute makes the connection's next request wait. It is called with the mutex held.
func (c *connection) mute(wait time.Duration) {
	if c.closed {
		return
	}
	c.busy = true
	c.muted = time.AfterFunc(min(wait, maxMute), func() { // stopped when the connection is closed
		c.mu.Lock()
		defer c.mu.Unlock()
		c.busy, c.muted = false, nil
		c.changed.Broadcast()
	})
}

// fetchable returns how many bytes a Fetch may return, at most the given number: no more than the client could have saved up. While
// the quota is exceeded, a connection gets nothing until its turn, and then one second's worth, so that the next turns come soon.
func (u *quotaUse) fetchable(most int) int {
	limit, meters := &u.limits[access.ConsumerByteRate], u.connection.server.meters
	switch {
	case meters.Add(limit, 0) == 0:
		return limit.AtOnce(most)
	case meters.Admit(limit, u, 0) == 0:
		return max(1, int(min(float64(most), limit.Value)))
	}
	return 0
}

// throttleFetch counts a Fetch.
func (u *quotaUse) throttleFetch(out *fetchResponse) {
	u.add(access.ConsumerByteRate, float64(len(out.bytes)+out.total))
	u.addTime()
}
