package schemas

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/lru"
	"github.com/stela-db/stela/internal/metrics"
)

const (
	lookupTimeout = 10 * time.Second
	// outagePause is how long lookups fail at once after the registry has failed.
	outagePause = 10 * time.Second
	// refreshInterval is the age at which a result is looked up again. A schema can gain subjects, and an
	// unknown id can appear.
	refreshInterval = time.Minute
	// A failed lookup keeps its turn for missPause per request, so random ids cause at most 200 requests a second.
	missPause      = 20 * time.Millisecond
	runningLookups = 4
	queuedLookups  = 512
	// A guess is a lookup for bytes that may only look like an id. Each place gets maxGuesses that find no
	// schema of its own per refreshInterval, and guesses leave half of the queue to other lookups.
	maxGuesses = 16

	// Decoding takes up to 250 times the size of the data in memory. Whatever the number of processors,
	// only largeDecodings run at once on more than largeBytes.
	largeBytes     = 16 << 10
	largeDecodings = 2

	// Each schema counts with its responses and schemaOverhead towards maxCacheBytes.
	maxCacheBytes  = 8 << 20
	schemaOverhead = 1 << 10
	maxMisses      = 8192
)

var (
	errPending = errors.New("the schema registry has not responded yet; try again")
	errTooMany = errors.New("too many schemas are being looked up; try again")
	errGuessed = errors.New("this topic has many ids that are not of its schemas, so the bytes probably name none")
)

// Config describes a schema registry. Only Authorization and IsOn are optional.
type Config struct {
	URL       string
	Transport http.RoundTripper
	// Authorization returns the header of that name for each request.
	Authorization func() (string, error)
	Compile       Compiler
	// IsOn reports whether the registry exists at the moment.
	IsOn func() bool
}

// A query is an id and the place of the data that names it. Without a place, it is for the default context.
type query struct {
	id int32
	place
	guid [guidBytes]byte // replaces both other fields
}

// A doubt says why a lookup is a guess. Each has its own count, so that a topic's earlier plain keys leave
// lookups to its later keys with schemas.
type doubt int

const (
	noDoubt   doubt = iota
	anyKey          // Keys are often plain bytes.
	plainSize       // that of a number or a UUID
	doubts
)

// A tally counts the guesses of a place.
type tally struct {
	counts  [doubts]int
	expires time.Time
}

// A Registry is a cache of a schema registry. It is safe for concurrent use. A nil Registry decodes nothing.
type Registry struct {
	config  Config
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup
	turns   chan struct{} // one for each lookup that talks to the registry
	large   chan struct{} // one for each decoding of large data

	contexts atomic.Pointer[contextList]

	found, unknown, failed, decoded, undecoded *metrics.Counter

	mu      sync.Mutex // guards the fields below
	schemas map[query]result
	bytes   int                       // the cost of all schemas
	misses  *lru.Cache[query, result] // apart from schemas, so that random ids evict none
	pending map[query]chan struct{}   // each is closed when its lookup has stored a result
	guesses *lru.Cache[place, tally]
	outage  result // the last error that wraps errUnavailable
}

// A result has a schema or an error. An expired schema is still used, and an expired error is not.
type result struct {
	schema  *schema
	err     error
	expires time.Time
}

func (r *result) isFresh() bool { return r != nil && time.Now().Before(r.expires) }

// New registers the metrics, and returns nil if config is nil. It does not contact the registry.
func New(config *Config, m *metrics.Registry) *Registry {
	lookups := func(result string) *metrics.Counter {
		return m.Counter("stela_schema_lookups_total", "Lookups in the schema registry, by result: found, unknown or failed.", "result", result)
	}
	decodes := func(result string) *metrics.Counter {
		return m.Counter("stela_schema_decodes_total", "Attempts to decode a key or value with its schema, by result: decoded or failed.", "result", result)
	}
	r := &Registry{
		found: lookups("found"), unknown: lookups("unknown"), failed: lookups("failed"), decoded: decodes("decoded"), undecoded: decodes("failed"),
		turns: make(chan struct{}, runningLookups), schemas: map[query]result{}, pending: map[query]chan struct{}{},
		misses:  lru.New[query](maxMisses, func(*result) bool { return false }),
		guesses: lru.New[place](maxMisses, func(*tally) bool { return false }),
		large:   make(chan struct{}, largeDecodings),
	}
	if config == nil {
		return nil
	}
	r.config = *config
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close ends all lookups.
func (r *Registry) Close() {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
	(&http.Client{Transport: r.config.Transport}).CloseIdleConnections()
}

// lookUp returns a schema without waiting. With errPending, it returns the channel of the lookup.
func (r *Registry) lookUp(q query, mayStart bool, why doubt) (*schema, <-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if shared := (query{id: q.id}); r.schemas[shared].schema.isSharedWith(q.place) {
		q = shared
	}
	known, miss := r.schemas[q], r.misses.Get(q)
	isWanted := !known.isFresh() && !miss.isFresh() && r.pending[q] == nil
	var guesses *tally
	if isWanted && why != noDoubt && known.schema == nil {
		if guesses = r.guessesOf(q.place); guesses.counts[why] >= maxGuesses {
			return nil, nil, errGuessed
		}
		mayStart = mayStart && len(r.pending) < queuedLookups/2
	}
	if isWanted && mayStart && !r.outage.isFresh() && len(r.pending) < queuedLookups && r.ctx.Err() == nil {
		if guesses != nil {
			guesses.counts[why]++
		}
		r.pending[q] = make(chan struct{})
		r.running.Go(func() { r.load(q) }) // Close ends it.
	}
	switch {
	case known.schema != nil:
		return known.schema, nil, nil
	case miss.isFresh():
		return nil, nil, miss.err
	case r.outage.isFresh():
		return nil, nil, r.outage.err
	case r.pending[q] != nil:
		return nil, r.pending[q], errPending
	}
	return nil, nil, errTooMany
}

// isSharedWith reports whether a schema has a place's subject in the default context. All such places use
// one entry of the cache.
func (s *schema) isSharedWith(p place) bool {
	return s != nil && slices.Contains(s.subjects, p.subject())
}

// guessesOf returns the present tally of a place. The caller holds mu.
func (r *Registry) guessesOf(p place) *tally {
	if guesses := r.guesses.Get(p); guesses != nil && time.Now().Before(guesses.expires) {
		return guesses
	}
	r.guesses.Remove(p)
	return r.guesses.Add(p, tally{expires: time.Now().Add(refreshInterval)})
}

func (r *Registry) load(q query) {
	d := download{registry: r}
	r.turns <- struct{}{}
	defer func() { <-r.turns }()
	r.mu.Lock()
	var err error
	if !r.outage.isFresh() {
		r.mu.Unlock()
		var s *schema
		s, err = d.fetch(q)
		r.mu.Lock()
		r.store(q, s, err)
	}
	close(r.pending[q])
	delete(r.pending, q)
	r.mu.Unlock()
	if err != nil {
		select {
		case <-time.After(time.Duration(d.requests) * missPause):
		case <-r.ctx.Done():
		}
	}
}

// store keeps the result of a lookup. The caller holds mu.
func (r *Registry) store(q query, s *schema, err error) {
	r.misses.Remove(q)
	switch now := time.Now(); {
	case errors.Is(err, errUnavailable):
		r.failed.Add(1)
		r.outage = result{err: err, expires: now.Add(outagePause)}
		// This id waits longer than the others, in case the registry fails only for it.
		r.misses.Add(q, result{err: err, expires: now.Add(3 * outagePause)})
	case err != nil:
		r.unknown.Add(1)
		r.evict(q)
		r.misses.Add(q, result{err: err, expires: now.Add(refreshInterval)})
	default:
		r.found.Add(1)
		if q.bond(s.subjects) == bondPlace {
			r.guesses.Remove(q.place)
		}
		if r.evict(q); s.isSharedWith(q.place) {
			q.place = place{}
			r.evict(q)
		}
		r.bytes += s.bytes + schemaOverhead
		for other := range r.schemas { // in random order
			if r.bytes <= maxCacheBytes {
				break
			}
			r.evict(other)
		}
		r.schemas[q] = result{schema: s, expires: now.Add(refreshInterval)}
	}
}

func (r *Registry) evict(q query) {
	if known, ok := r.schemas[q]; ok {
		r.bytes -= known.schema.bytes + schemaOverhead
		delete(r.schemas, q)
	}
}
