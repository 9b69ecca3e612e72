package schemas

import (
	"context"
	"errors"
	"net/http"
	"sync"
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
	// A failed lookup keeps its turn for missPause, so random ids cause at most 200 requests a second.
	missPause      = 20 * time.Millisecond
	runningLookups = 4
	queuedLookups  = 1024

	// Each schema counts with its responses and schemaOverhead towards maxCacheBytes.
	maxCacheBytes  = 8 << 20
	schemaOverhead = 1 << 10
	maxMisses      = 8192
)

var (
	errPending = errors.New("the schema registry has not responded yet; try again")
	errTooMany = errors.New("too many schemas are being looked up; try again")
)

// Config describes a schema registry. Only Authorization is optional.
type Config struct {
	URL       string
	Transport http.RoundTripper
	// Authorization returns the header of that name for each request.
	Authorization func() (string, error)
	Compile       Compiler
}

// A Registry is a cache of a schema registry. It is safe for concurrent use. A nil Registry decodes nothing.
type Registry struct {
	config  Config
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup
	turns   chan struct{} // one for each lookup that talks to the registry

	found, unknown, failed, decoded, undecoded *metrics.Counter

	mu      sync.Mutex // guards the fields below
	schemas map[int32]result
	bytes   int                       // the cost of all schemas
	misses  *lru.Cache[int32, result] // apart from schemas, so that random ids evict none
	pending map[int32]chan struct{}   // each is closed when its lookup has stored a result
	outage  result                    // the last error that wraps errUnavailable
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
		turns: make(chan struct{}, runningLookups), schemas: map[int32]result{}, pending: map[int32]chan struct{}{},
		misses: lru.New[int32](maxMisses, func(*result) bool { return false }),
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
func (r *Registry) lookUp(id int32, mayStart bool) (*schema, <-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, miss := r.schemas[id], r.misses.Get(id)
	isWanted := mayStart && !known.isFresh() && !miss.isFresh() && r.pending[id] == nil
	if isWanted && !r.outage.isFresh() && len(r.pending) < queuedLookups && r.ctx.Err() == nil {
		r.pending[id] = make(chan struct{})
		r.running.Go(func() { r.load(id) }) // Close ends it.
	}
	switch {
	case known.schema != nil:
		return known.schema, nil, nil
	case miss.isFresh():
		return nil, nil, miss.err
	case r.outage.isFresh():
		return nil, nil, r.outage.err
	case r.pending[id] != nil:
		return nil, r.pending[id], errPending
	}
	return nil, nil, errTooMany
}

func (r *Registry) load(id int32) {
	r.turns <- struct{}{}
	defer func() { <-r.turns }()
	r.mu.Lock()
	var err error
	if !r.outage.isFresh() {
		r.mu.Unlock()
		var s *schema
		s, err = r.fetch(id)
		r.mu.Lock()
		r.store(id, s, err)
	}
	close(r.pending[id])
	delete(r.pending, id)
	r.mu.Unlock()
	if err != nil {
		select {
		case <-time.After(missPause):
		case <-r.ctx.Done():
		}
	}
}

// store keeps the result of a lookup. The caller holds mu.
func (r *Registry) store(id int32, s *schema, err error) {
	r.misses.Remove(id)
	switch now := time.Now(); {
	case errors.Is(err, errUnavailable):
		r.failed.Add(1)
		r.outage = result{err: err, expires: now.Add(outagePause)}
		// This id waits longer than the others, in case the registry fails only for it.
		r.misses.Add(id, result{err: err, expires: now.Add(3 * outagePause)})
	case err != nil:
		r.unknown.Add(1)
		r.evict(id)
		r.misses.Add(id, result{err: err, expires: now.Add(refreshInterval)})
	default:
		r.found.Add(1)
		r.evict(id)
		r.bytes += s.bytes + schemaOverhead
		for other := range r.schemas { // in random order
			if r.bytes <= maxCacheBytes {
				break
			}
			r.evict(other)
		}
		r.schemas[id] = result{schema: s, expires: now.Add(refreshInterval)}
	}
}

func (r *Registry) evict(id int32) {
	if known, ok := r.schemas[id]; ok {
		r.bytes -= known.schema.bytes + schemaOverhead
		delete(r.schemas, id)
	}
}
