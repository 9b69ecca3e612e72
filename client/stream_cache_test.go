package client_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/client"
)

// A digitStream serves each digit as an event, in pages of two, under every key.
type digitStream struct {
	mu     sync.Mutex // guards all below
	digits string
	origin string
	start  int
	lost   int // the first version that a restore has lost, or 0
	served int
}

func (s *digitStream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	reject := func(status int, kind string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"type":"urn:stela:problem:%s"}`, kind)
	}
	from, err := strconv.Atoi(r.URL.Query().Get("from"))
	switch {
	case s.digits == "":
		reject(http.StatusNotFound, "no-stream")
		return
	case err != nil:
		from = s.start
	case from < s.start:
		reject(http.StatusGone, "stream-truncated")
		return
	case s.lost > 0 && from > s.lost:
		reject(http.StatusGone, "lost-history")
		return
	}
	var events []string
	for version := from; version < min(from+2, len(s.digits)); version++ {
		events = append(events, fmt.Sprintf(`{"id":"i","sequence":"%d","data":%c}`, version, s.digits[version]))
	}
	if from+2 < len(s.digits) {
		w.Header().Set("Link", "</next>; rel=next")
	}
	if s.origin != "" {
		w.Header().Set("Etag", fmt.Sprintf(`"%d-%s"`, len(s.digits)-1, s.origin))
	}
	w.Header().Set("Stream-Version", strconv.Itoa(len(s.digits)-1))
	w.Header().Set("Stream-Start", strconv.Itoa(s.start))
	s.served += len(events)
	fmt.Fprintf(w, "[%s]", strings.Join(events, ","))
}

// handler returns a function that runs a command, and says what it saw and how many events it read.
func (s *digitStream) handler(t *testing.T, cacheBytes int) func(key string) string {
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	c, err := client.New(client.Config{HTTP: []string{server.URL}, CacheBytes: cacheBytes})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return func(key string) string {
		var seen []byte
		_, err := c.Stream("t", key).Handle(t.Context(), client.Command{ID: "c", AllowTruncated: true, Decide: func(history []client.Event) ([]client.Event, error) {
			for _, e := range history {
				seen = append(seen, e.Data...)
				clear(e.Data) // The next command must not notice.
			}
			clear(history)
			return nil, nil
		}})
		if err != nil {
			return err.Error()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		defer func() { s.served = 0 }()
		return fmt.Sprintf("saw %s, read %d", seen, s.served)
	}
}

func TestHandleReadsOnlyUnseenEvents(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*digitStream)
		want   string
	}{
		"unchanged":       {func(*digitStream) {}, "saw 123, read 0"},
		"appended":        {func(s *digitStream) { s.digits += "456" }, "saw 123456, read 3"},
		"partly erased":   {func(s *digitStream) { s.start = 2 }, "saw 3, read 1"},
		"erased beyond":   {func(s *digitStream) { s.digits, s.start = "12345", 4 }, "saw 5, read 1"},
		"recreated":       {func(s *digitStream) { s.digits, s.origin = "789", "other" }, "saw 789, read 3"},
		"recreated empty": {func(s *digitStream) { s.digits = "" }, "saw , read 0"},
		"restored":        {func(s *digitStream) { s.digits, s.origin = "129", "topic~new" }, "saw 129, read 3"},
		"lost history":    {func(s *digitStream) { s.digits, s.origin, s.lost = "1", "topic~new", 1 }, "saw 1, read 1"},
		"no entity tag":   {func(s *digitStream) { s.origin = "" }, "saw 123, read 3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := &digitStream{digits: "123", origin: "topic"}
			handle := s.handler(t, 0)
			handle("k")
			s.mu.Lock()
			test.change(s)
			s.mu.Unlock()
			if got := handle("k"); got != test.want {
				t.Errorf("%s; want: %s", got, test.want)
			}
		})
	}
}

func TestHandleKeepsTheStreamsUsedLast(t *testing.T) {
	const twoStreams = 80
	for cacheBytes, reads := range map[int]string{0: "110100", twoStreams: "110101", -1: "111111"} {
		handle := (&digitStream{digits: "7", origin: "topic"}).handler(t, cacheBytes)
		for i, key := range "abacab" {
			if got, want := handle(string(key)), "saw 7, read "+reads[i:i+1]; got != want {
				t.Errorf("%d bytes, command %d: %s; want: %s", cacheBytes, i, got, want)
			}
		}
	}
}
