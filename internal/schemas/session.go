package schemas

import (
	"context"
	"errors"
	"fmt"
)

// sessionLookups bounds the lookups that one session starts between two calls of Await. Guesses get half.
const sessionLookups = 128

var (
	errDenied = errors.New("it belongs to no topic that you may read; ask for Read on the topic of its subject")
	errPlain  = errors.New("the bytes name no schema")
)

// A Session decodes for one reader, in one goroutine. A nil Session decodes nothing.
type Session struct {
	registry *Registry
	mayRead  func(topic string) bool
	allowed  map[*schema]bool          // the decisions of mayUse
	pending  map[query]<-chan struct{} // the lookups that Decode has missed since the last Await
	work     int
}

// Session returns a session for a reader with the given permissions. A reader who has logged in to the
// registry itself passes nil.
func (r *Registry) Session(mayRead func(topic string) bool) *Session {
	if r == nil || r.config.IsOn != nil && !r.config.IsOn() {
		return nil
	}
	return &Session{registry: r, mayRead: mayRead, allowed: map[*schema]bool{}, pending: map[query]<-chan struct{}{}}
}

// Decode decodes a key or value, and returns nil if that names no schema. It never waits for the
// registry: if the schema has to be fetched, the result is an error and Pending becomes true.
func (s *Session) Decode(p Part) *Decoded {
	q, rest, ok := p.name()
	if !ok || s == nil {
		return nil
	}
	d := &Decoded{SchemaID: q.id}
	err := s.decode(d, q, p, rest)
	if errors.Is(err, errPlain) {
		return nil
	}
	if err == nil {
		s.registry.decoded.Add(1)
		return d
	}
	if !errors.Is(err, errPending) {
		s.registry.undecoded.Add(1)
	}
	d.Error = fmt.Sprintf("schema %s: %.300s", q.label(), err)
	s.work += len(d.Error)
	return d
}

// find returns the schema of a key or value, or errPlain for a number or UUID that starts like an id.
func (s *Session) find(q query, p Part) (*schema, error) {
	isNumber := len(p.Data) == numberBytes && !p.hasHeader
	var ofValue *schema
	if id, ok := ID(p.Value); ok && isNumber && q.isKey {
		// This lookup starts beside the key's, so that one Await serves both. The value reports its own error.
		ofValue, _ = s.find(query{id: id, topic: q.topic}, Part{Data: p.Value})
	}
	why := noDoubt
	switch {
	case p.hasHeader:
	case isNumber || q.isKey && len(p.Data) == uuidBytes:
		why = plainSize
	case q.isKey:
		why = anyKey
	}
	hasRoom := len(s.pending) < sessionLookups && (why == noDoubt || len(s.pending) < sessionLookups/2)
	found, done, err := s.registry.lookUp(q, hasRoom, why)
	if done != nil && hasRoom {
		s.pending[q] = done
	}
	isMissing := errors.Is(err, errUnknown) || errors.Is(err, errGuessed)
	if isMissing && why == plainSize {
		return nil, errPlain
	}
	if found != nil && isNumber && !isPair(found, ofValue) {
		// The last three bytes of a number fit many schemas, so only the subjects can tell.
		if b := q.bond(found.subjects); b == bondElsewhere || q.isKey && b != bondPlace {
			return nil, errPlain
		}
	}
	return found, err
}

func (s *Session) decode(d *Decoded, q query, p Part, rest []byte) error {
	found, err := s.find(q, p)
	if err != nil {
		return err
	}
	if !s.allows(found) {
		return errDenied
	}
	if d.SchemaID = found.id; found.invalid != nil {
		return found.invalid
	}
	data := p.payload(rest)
	if len(data) > largeBytes {
		s.registry.large <- struct{}{} // Its holders only compute, so the caller may hold a lock.
		defer func() { <-s.registry.large }()
	}
	text, work, err := found.decode(data)
	d.Format, d.Text, s.work = found.format, string(text), s.work+work
	return err
}

func (s *Session) allows(found *schema) bool {
	if s.mayRead == nil {
		return true
	}
	allowed, decided := s.allowed[found]
	if !decided {
		if len(s.allowed) >= sessionLookups {
			clear(s.allowed) // It would keep evicted schemas in memory.
		}
		allowed = mayUse(found.subjects, s.mayRead)
		s.allowed[found] = allowed
	}
	return allowed
}

// Work returns the bytes that the session has read and written, as a measure of its time.
func (s *Session) Work() int {
	if s == nil {
		return 0
	}
	return s.work
}

// Pending reports whether Decode has missed a schema that is being fetched.
func (s *Session) Pending() bool { return s != nil && len(s.pending) > 0 }

// Await waits until the lookups that Decode has missed have ended, or ctx has.
func (s *Session) Await(ctx context.Context) {
	for _, done := range s.pending {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	clear(s.pending)
}

// DecodeWaiting is like Decode, but waits for the schema.
func (s *Session) DecodeWaiting(ctx context.Context, p Part) *Decoded {
	if d := s.Decode(p); !s.Pending() {
		return d
	}
	s.Await(ctx)
	return s.Decode(p)
}
