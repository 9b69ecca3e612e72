// Package registry is the built-in schema registry. It has Confluent's REST API, and keeps its state in the
// compacted topic _schemas in Confluent's format, so that links, backups and other registries can carry it.
//
// Every node folds its replica of the topic into memory. To write, a node folds up to the end that the
// partition's leader confirms, decides, and appends one batch on the condition that the partition still ends
// there. Otherwise it starts again. The registry therefore needs no leader and no goroutine of its own.
//
// An id names one schema for ever. A permanent deletion leaves a record of the id, and the ids skip ahead
// after a restore, a recovery or a migration; see ids.go.
//
// server/internal/api/httpapi serves the Routes, and identifies the callers.
package registry

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/log/record"
)

const (
	// foldTimeout is longer than a request's, because a fold that is interrupted has to start again.
	foldTimeout = time.Minute
	// leaderPatience is several round trips between regions.
	leaderPatience = time.Second
)

// Config is the configuration of a Registry.
type Config struct {
	Log Log
	// Parse is nil in a program that does not link the formats. Such a node accepts no new schemas.
	Parse   schemas.Parser
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

// A Registry is one node's schema registry. It reads nothing before its first request, and is safe for concurrent use.
type Registry struct {
	config Config
	state  atomic.Pointer[state]

	// These are semaphores, for which a request can stop waiting.
	folding chan struct{} // Its holder alone changes or replaces the state.
	writing chan struct{} // It keeps this node's writers from spoiling each other's conditions.

	parsing *parserTurns

	conflicts *metrics.Counter
}

// New returns a registry, and registers its metrics.
func New(config Config) *Registry {
	r := &Registry{
		config: config, folding: make(chan struct{}, 1), writing: make(chan struct{}, 1), parsing: newParserTurns(),
		conflicts: config.Metrics.Counter("stela_registry_conflicts_total", "Changes that the schema registry had to decide again, because another node had written first."),
	}
	r.state.Store(newState(record.TopicID{}))
	ids := metrics.NewDesc(metrics.KindGauge, "stela_registry_schemas", "Schemas in the built-in schema registry, as of this node's last request to it.")
	skipped := metrics.NewDesc(metrics.KindGauge, "stela_registry_skipped_records", "Records of the topic _schemas that the schema registry cannot use.")
	config.Metrics.Observe(func(emit metrics.Emit) {
		s := r.state.Load()
		s.mu.RLock()
		defer s.mu.RUnlock()
		emit(ids, float64(len(s.ids)))
		emit(skipped, float64(s.skipped))
	})
	return r
}

// acquire takes a turn of a semaphore. The caller ends it by receiving from the channel.
func acquire(ctx context.Context, semaphore chan struct{}) error {
	if ctx.Err() == nil {
		select {
		case semaphore <- struct{}{}:
			return nil
		case <-ctx.Done():
		}
	}
	return errTooSlow()
}

// fold returns the state with all records that this node has applied.
func (r *Registry) fold(ctx context.Context) (*state, error) {
	s := r.state.Load()
	if topic, end, err := r.config.Log.Applied(); err != nil || s.topic == topic && s.folded() >= end {
		return s, err
	}
	if err := acquire(ctx, r.folding); err != nil {
		return s, err
	}
	defer func() { <-r.folding }()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), foldTimeout)
	defer cancel()
	s, err := r.advance(ctx, r.state.Load())
	if err != nil {
		return r.state.Load(), err
	}
	r.state.Store(s)
	return s, nil
}

// advance applies new records to a state, or returns a new one. The caller holds folding.
//
// Compaction leaves gaps. A gap after the start may have held a tombstone, so the fold starts again. A gap
// may also have held a record whose successor lies beyond the end, so the fold goes on until it meets none.
func (r *Registry) advance(ctx context.Context, s *state) (*state, error) {
	for {
		topic, end, err := r.config.Log.Applied()
		if err != nil {
			return nil, err
		}
		if s.topic != topic {
			s = newState(topic)
		}
		from := s.folded()
		if from >= end {
			return s, nil
		}
		var entries []entry
		err = r.config.Log.Scan(ctx, topic, from, end, func(offset record.Offset, key, value []byte) {
			entries = append(entries, decodeEntry(offset, key, value))
		})
		hasGaps := record.Offset(len(entries)) < end-from
		switch {
		case err != nil:
			return nil, err
		case from == 0 || hasGaps:
			if s = newState(topic); from > 0 {
				continue
			}
		}
		r.warnAbout(entries)
		if s.apply(entries, end); !hasGaps {
			return s, nil
		}
	}
}

// warnAbout logs the first of the records that do not have their full effect.
func (r *Registry) warnAbout(entries []entry) {
	var flawed []*entry
	for i := range entries {
		if entries[i].flaw != "" {
			flawed = append(flawed, &entries[i])
		}
	}
	if len(flawed) > 0 {
		r.config.Logger.Warn("the schema registry cannot use some records of its topic", "topic", schemas.Topic,
			"records", len(flawed), "first_offset", flawed[0].offset, "cause", flawed[0].flaw)
	}
}

// current returns the state with every change that was acknowledged before the call.
func (r *Registry) current(ctx context.Context) (*state, error) {
	if err := r.config.Log.CatchUp(ctx); err != nil {
		return nil, unavailable(err)
	}
	s, err := r.fold(ctx)
	return s, unavailable(err)
}

// currentSoon is current for a request that an old state may serve. If the leader does not confirm the end
// soon, it returns what this node has, together with the error.
func (r *Registry) currentSoon(ctx context.Context) (*state, error) {
	soon, cancel := context.WithTimeout(ctx, leaderPatience)
	defer cancel()
	behind := r.config.Log.CatchUp(soon)
	s, err := r.fold(ctx)
	return s, unavailable(cmp.Or(behind, err))
}

// readKnown calls read with what this node has, which needs no leader. Only if that fails does it catch up
// and call read again, so the absence of a schema is never reported from an old state.
func (r *Registry) readKnown(ctx context.Context, read func(*state) (any, error)) (any, error) {
	s, _ := r.fold(ctx) // After an error, this is the last state.
	if result, err := read(s); err == nil {
		return result, nil
	}
	s, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	return read(s)
}

// A decision is the outcome of a request that may change something.
type decision struct {
	result  any
	records []Record       // none if nothing changes
	details map[string]any // for the audit log
}

// write appends the records on which decide has decided, unless the topic has got other records since. It
// then calls decide again. The permission is the one under which the audit log records the change.
func (r *Registry) write(q *Request, used permission, decide func(*state) (decision, error)) (any, error) {
	defer func() {
		if q.isWriter {
			<-r.writing
		}
	}()
	for {
		s, err := r.current(q.Context)
		if err != nil {
			return nil, err
		}
		end := s.folded() // Other requests may advance s during the decision, and then the condition fails.
		d, err := decide(s)
		q.endParsing() // Others may parse while this request waits for the log.
		if err == nil && len(d.records) > 0 {
			err = r.checkOpen()
		}
		if e, ok := errors.AsType[*Error](err); ok && e.Status < http.StatusInternalServerError {
			q.Caller.Changed(used.operation, used.resource, map[string]any{"subject": q.subject()}, err)
		}
		if err != nil || len(d.records) == 0 {
			return d.result, err
		}
		if !q.isWriter {
			if err := acquire(q.Context, r.writing); err != nil {
				return nil, err
			}
			if q.isWriter = true; r.state.Load() != s || s.folded() != end || r.isBehind(end) {
				continue
			}
		}
		err = r.config.Log.Append(q.Context, s.topic, end, d.records)
		switch {
		case errors.Is(err, ErrCreated):
			continue
		case errors.Is(err, apierr.ErrVersionConflict):
			r.conflicts.Add(1)
			continue
		}
		err = appendError(err)
		q.Caller.Changed(used.operation, used.resource, d.details, err)
		return d.result, err
	}
}

// isBehind reports whether this node has applied records from an offset on.
func (r *Registry) isBehind(offset record.Offset) bool {
	_, end, _ := r.config.Log.Applied()
	return end > offset
}

func appendError(err error) error {
	switch {
	case errors.Is(err, apierr.ErrMessageTooLarge):
		return errorf(codeTooLarge, "the change exceeds max.message.bytes of the topic %s: %v", schemas.Topic, err)
	case errors.Is(err, apierr.ErrTimedOut), errors.Is(err, apierr.ErrNotEnoughReplicasAfterAppend):
		return &Error{Status: http.StatusGatewayTimeout, Code: codeTimeout, Message: "the change may or may not be stored; repeat the request: " + err.Error()}
	}
	return unavailable(err)
}
