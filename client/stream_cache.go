package client

import (
	"container/list"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
)

const defaultCacheBytes = 32 << 20

// A loadedStream is a stream's events from its start on. Commands share it, so nothing may change its events.
type loadedStream struct {
	path   string
	origin string // of all responses that had the events
	events []Event
	bytes  int // of the responses, which is about the size of the events
	// spare is a copy of the first events, which the last command has used and may have changed.
	spare []Event
}

// originOf identifies the topic, the cluster's history and the stream's start. While they stay the same,
// the stream only grows. The result is empty if a proxy has removed the entity tag.
func originOf(response http.Header) string {
	_, topicAndHistory, found := strings.Cut(response.Get("Etag"), "-")
	if !found {
		return ""
	}
	return topicAndHistory + response.Get("Stream-Start")
}

// load returns all events of the stream, and reads only those that the cache lacks. It always asks a node,
// so it notices an erasure, a restore, a recreated topic and a revoked permission.
func (s *Stream) load(ctx context.Context) (loadedStream, error) {
	cache, path := &s.client.streams, s.path()
	loaded := cache.take(path)
	for cached := len(loaded.events) > 0; ; {
		request, query := ReadRequest{Limit: 1000}, "limit=1000" // Without from, a read begins at the stream's start.
		if n := len(loaded.events); n > 0 {
			request.From = loaded.events[n-1].Version + 1
			query = request.encode(nil)
		}
		events, got, err := s.readPage(ctx, request, path+"?"+query)
		rejection, _ := errors.AsType[*StatusError](err)
		switch {
		case errors.Is(err, ErrStreamNotFound):
			cache.remove(path)
			return loadedStream{}, nil
		case rejection != nil && rejection.Kind == "stream-truncated",
			cached && errors.Is(err, ErrLostHistory),
			err == nil && request.From > 0 && originOf(got.header) != loaded.origin:
			cache.remove(path)
			loaded, cached = loadedStream{}, false
			continue
		case err != nil:
			return loadedStream{}, err
		case len(events) > 0:
			loaded = loadedStream{path, originOf(got.header), appendCopies(loaded.events, events), loaded.bytes + len(got.body), loaded.spare}
		}
		if len(events) == 0 || got.header.Get("Link") == "" {
			return loaded, nil
		}
	}
}

// A streamCache keeps the streams that were loaded last.
type streamCache struct {
	mu     sync.Mutex // guards all below
	recent list.List  // of loadedStream, the newest first
	byPath map[string]*list.Element
	bytes  int // the sum over recent
}

// take returns a stream. The cache keeps its events for concurrent commands, but only the caller may use the spare
// copy or append in place, until it puts the stream back.
func (c *streamCache) take(path string) (loaded loadedStream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if element := c.byPath[path]; element != nil {
		loaded = loadedAt(element)
		element.Value = loadedStream{path: path, origin: loaded.origin, events: slices.Clip(loaded.events), bytes: loaded.bytes}
	}
	return loaded
}

func loadedAt(element *list.Element) loadedStream {
	loaded, _ := element.Value.(loadedStream)
	return loaded
}

func (c *streamCache) put(loaded loadedStream, limit int) {
	if loaded.origin == "" || loaded.bytes > limit {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(loaded.path)
	if c.byPath == nil {
		c.byPath = map[string]*list.Element{}
	}
	c.byPath[loaded.path] = c.recent.PushFront(loaded)
	for c.bytes += loaded.bytes; c.bytes > limit; {
		c.removeLocked(loadedAt(c.recent.Back()).path)
	}
}

func (c *streamCache) remove(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(path)
}

func (c *streamCache) removeLocked(path string) {
	if element := c.byPath[path]; element != nil {
		c.bytes -= loadedAt(element).bytes
		c.recent.Remove(element)
		delete(c.byPath, path)
	}
}
