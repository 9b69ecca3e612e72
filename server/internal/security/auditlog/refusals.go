package auditlog

import (
	"net/netip"
	"sync"
	"time"

	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// window is how long equal refusals are counted together.
	window = time.Minute
	// maxClients and maxRefusals bound what is told apart in a window: clients, and different refusals of each.
	maxClients  = 256
	maxRefusals = 64
	// maxClientsPerSource keeps one machine from filling the table of clients.
	maxClientsPerSource = maxClients / 8
)

// A refusal is what makes refusals of a client equal.
type refusal struct {
	operation string
	resource  access.Resource
	about     subject
	cause     string // why an allowed change was rejected; empty for a denial
	request   string // the API or route of such a change
}

// A source is the machine that clients connect from. Clients that have not logged in count
// separately, so that a machine's users cannot hide its failed logins.
type source struct {
	host      string
	anonymous bool
}

func sourceOf(c *access.Client) source {
	s := source{host: c.Host, anonymous: c.Principal == access.Anonymous}
	if address, err := netip.ParseAddr(c.Host); err == nil && address.Is6() {
		// A machine can choose any address of its IPv6 subnet.
		s.host = netip.PrefixFrom(address, 64).Masked().String()
	}
	return s
}

// repetitions are the refusals in a window after the first, which has a record of its own.
type repetitions struct {
	via   string
	since time.Time
	count int64
}

// refusals are those of the present window.
type refusals struct {
	mu      sync.Mutex // guards what follows
	clients map[access.Client]map[refusal]*repetitions
	sources map[source]int // how many of the clients each source has
	dropped int64          // refusals that no record has yet
	timer   *time.Timer    // ends the window; nil when there is none
	closed  bool
}

// refuse records a refusal, unless it is a repetition.
func (l *Log) refuse(c *access.Client, via string, what refusal, details map[string]any) {
	r := &l.refusals
	now := l.config.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	if r.timer == nil {
		r.timer = time.AfterFunc(window, l.endWindow)
	}
	what.resource.Name = truncate(what.resource.Name)
	if c.Asker != nil {
		what.about, c = subject{truncate(string(c.Principal)), c.Host}, c.Asker
	}
	client := truncateClient(c)
	known := r.clients[client]
	switch repeated := known[what]; {
	case repeated != nil:
		repeated.count++
		return
	case known == nil && (len(r.clients) >= maxClients || r.sources[sourceOf(c)] >= maxClientsPerSource), len(known) >= maxRefusals:
		l.drop(1)
		return
	case known == nil:
		known = map[refusal]*repetitions{}
		r.clients[client] = known
		r.sources[sourceOf(c)]++
	}
	known[what] = &repetitions{via: via, since: now}
	l.recordRefusal(client, what, &repetitions{via: via, count: 1}, details)
}

// endWindow records the repetitions and begins anew.
func (l *Log) endWindow() {
	r := &l.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	for client, known := range r.clients {
		for what, repeated := range known {
			if repeated.count > 0 {
				l.recordRefusal(client, what, repeated, nil)
			}
		}
	}
	if r.dropped > 0 {
		l.addRefusal("", &entry{})
	}
	clear(r.clients)
	clear(r.sources)
	r.timer = nil
}

// recordRefusal records refusals of one kind. The caller holds the mutex.
func (l *Log) recordRefusal(client access.Client, what refusal, n *repetitions, details map[string]any) {
	e := &entry{
		Principal: string(client.Principal), Host: client.Host, About: what.about, Via: n.via, Operation: what.operation,
		ResourceType: what.resource.Type.String(), ResourceName: what.resource.Name, Count: n.count, Since: n.since,
		Allowed: what.cause != "", Error: what.cause, Details: details,
	}
	if !l.addRefusal(e.Principal, e) {
		l.drop(n.count)
	}
}

// addRefusal queues a record if there is room. The caller holds the mutex.
func (l *Log) addRefusal(principal string, e *entry) bool {
	e.Dropped = l.refusals.dropped
	q, err := l.encode(principal, e)
	w := l.denied.withinShare(&q)
	if err != nil || !w.memory.TryAcquire(q.bytes()) {
		return false
	}
	l.refusals.dropped = 0
	w.add(q)
	return true
}

// drop counts refusals that get no record. The caller holds the mutex.
func (l *Log) drop(count int64) {
	l.refusals.dropped += count
	l.config.Metrics.Dropped.Add(count)
}
