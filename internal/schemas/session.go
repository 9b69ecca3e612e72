package schemas

import (
	"context"
	"errors"
	"fmt"
)

// sessionLookups bounds the lookups that one session starts between two calls of Await.
const sessionLookups = 128

var errDenied = errors.New("it belongs to no topic that you may read; ask for Read on the topic of its subject")

// A Session decodes for one reader, in one goroutine. A nil Session decodes nothing.
type Session struct {
	registry *Registry
	mayRead  func(topic string) bool
	allowed  map[int32]bool            // the decisions of mayUse
	pending  map[int32]<-chan struct{} // the lookups that Decode has missed since the last Await
	work     int
}

// Session returns a session for a reader with the given permissions. A reader who has logged in to the
// registry itself passes nil.
func (r *Registry) Session(mayRead func(topic string) bool) *Session {
	if r == nil {
		return nil
	}
	return &Session{registry: r, mayRead: mayRead, allowed: map[int32]bool{}, pending: map[int32]<-chan struct{}{}}
}

// Decode decodes a key or value, and returns nil if that names no schema. It never waits: if the schema
// has to be fetched, the result is an error and Pending becomes true.
func (s *Session) Decode(data []byte) *Decoded {
	id, ok := ID(data)
	if !ok || s == nil {
		return nil
	}
	d := &Decoded{SchemaID: id}
	err := s.decode(d, data[headerBytes:])
	if err == nil {
		s.registry.decoded.Add(1)
		return d
	}
	if !errors.Is(err, errPending) {
		s.registry.undecoded.Add(1)
	}
	d.Error = fmt.Sprintf("schema %d: %.300s", id, err)
	s.work += len(d.Error)
	return d
}

func (s *Session) decode(d *Decoded, data []byte) error {
	hasRoom := len(s.pending) < sessionLookups
	found, done, err := s.registry.lookUp(d.SchemaID, hasRoom)
	if done != nil && hasRoom {
		s.pending[d.SchemaID] = done
	}
	if err != nil {
		return err
	}
	allowed, decided := s.allowed[d.SchemaID]
	if !decided {
		allowed = s.mayRead == nil || mayUse(found.subjects, s.mayRead)
		s.allowed[d.SchemaID] = allowed
	}
	if !allowed {
		return errDenied
	}
	if found.invalid != nil {
		return found.invalid
	}
	text, work, err := found.decode(data)
	d.Format, d.Text, s.work = found.format, string(text), s.work+work
	return err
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
func (s *Session) DecodeWaiting(ctx context.Context, data []byte) *Decoded {
	if d := s.Decode(data); !s.Pending() {
		return d
	}
	s.Await(ctx)
	return s.Decode(data)
}
