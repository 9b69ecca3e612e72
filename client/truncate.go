package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// End stands for the version after a stream's newest event in Truncate and Erase.
const End int64 = -1

// A TruncateResult describes a stream after a truncation.
type TruncateResult struct {
	Start   int64 `json:"start"`   // the first version that can be read
	Version int64 `json:"version"` // the newest version
}

// Truncate hides the events below a version from reads of the stream, and appends an event of type
// TruncatedType. Readers of the whole topic still see the hidden events; see Erase. It needs Delete
// on the topic, and with End also Read. Repeating it appends nothing. If the stream does not meet
// the condition, the error wraps a *ConflictError.
func (s *Stream) Truncate(ctx context.Context, expected Expected, before int64) (TruncateResult, error) {
	return s.truncate(ctx, expected, before, "")
}

// Erase is like Truncate, and also starts to remove the events' data from every node's disk.
// AwaitErasure waits until that is done.
func (s *Stream) Erase(ctx context.Context, expected Expected, before int64) (TruncateResult, error) {
	return s.truncate(ctx, expected, before, "&erase=true")
}

func (s *Stream) truncate(ctx context.Context, expected Expected, before int64, options string) (result TruncateResult, err error) {
	defer s.client.streams.remove(s.path())
	if before == End {
		// A retry with before=end could remove events that were appended after the first attempt.
		if before, err = s.end(ctx); err != nil {
			return result, err
		}
	}
	got, err := s.request(ctx, http.MethodDelete, "?before="+strconv.FormatInt(before, 10)+options, expected)
	if got.status == http.StatusConflict {
		if conflict, ok := errors.AsType[*ConflictError](s.parseConflict(expected, got)); ok {
			return result, truncateConflict{conflict}
		}
	}
	if err == nil {
		err = json.Unmarshal(got.body, &result)
	}
	if err != nil {
		return result, fmt.Errorf("truncate %s stream %q: %w", s.topic, s.key, err)
	}
	return result, nil
}

// end resolves End. If only the markers of earlier truncations are left, it returns the stream's
// start, so that a repeated call does not begin another erasure.
func (s *Stream) end(ctx context.Context) (int64, error) {
	const markers = 2 // A truncation and a later erasure of the same events leave one each.
	newest := ReadRequest{FromEnd: true, Backward: true, Limit: markers + 1}
	events, version, err := s.warm().Read(ctx, newest)
	if isCold(err) { // The numbers nearly always show that the stream has more than markers.
		start, failure := s.Start(ctx)
		_, version, err = s.Read(ctx, ReadRequest{FromEnd: true})
		if err = cmp.Or(failure, err); err == nil && start > 0 && version-start < markers {
			events, version, err = s.Read(ctx, newest)
		}
	}
	if err != nil || len(events) == 0 || len(events) > markers {
		return version + 1, err
	}
	start := events[len(events)-1].Version
	if slices.ContainsFunc(events, func(e Event) bool {
		marker, ok := e.Truncation()
		return !ok || marker.Before != start
	}) {
		return version + 1, nil
	}
	return start, nil
}

// Start returns the first version that can be read, which is 0 unless the stream was truncated.
func (s *Stream) Start(ctx context.Context) (start int64, err error) {
	got, err := s.request(ctx, http.MethodGet, "?from=end", ExpectAny)
	if err == nil {
		start, err = strconv.ParseInt(cmp.Or(got.header.Get("Stream-Start"), "0"), 10, 64)
	}
	if err != nil {
		return 0, fmt.Errorf("read the start of %s stream %q: %w", s.topic, s.key, err)
	}
	return start, nil
}

// An Erasure is the status of a stream's newest erasure, or of a record's.
type Erasure struct {
	State        string  `json:"state"`  // "pending" or "done"
	Before       int64   `json:"before"` // the events below this version are erased
	PendingNodes []int32 `json:"pendingNodes,omitempty"`
	Detail       string  `json:"detail,omitempty"`
	// Copies lists the queues that have asked for copies of the topic's events. Those copies stay.
	Copies []KeptCopies `json:"copies,omitempty"`
	// RemainsIn lists the restored copies of the topic, or its original, that still have the data although the
	// erasure is done. A name is empty without Describe on its topic.
	RemainsIn []string `json:"remainsIn,omitempty"`
}

// KeptCopies names a queue and its dead-letter topic. Both are empty without Describe on the queue.
type KeptCopies struct {
	Queue string `json:"queue,omitempty"`
	Topic string `json:"deadLetterTopic,omitempty"`
}

// Done reports whether the topic's data has left the disks of all nodes. See also Err.
func (e Erasure) Done() bool { return e.State == "done" }

// Err returns an error that wraps ErrDataRemains if other topics still have the data.
func (e Erasure) Err() error {
	if len(e.RemainsIn) == 0 {
		return nil
	}
	var places []string
	for _, topic := range e.RemainsIn {
		places = append(places, "topic "+cmp.Or(topic, "(which you may not describe)"))
	}
	return fmt.Errorf("the erasure is done in this topic, but after a topic restore %w in %s; "+
		"erase it there too (an ordinary topic must first be converted to an event store), or delete that topic and repeat the erasure",
		ErrDataRemains, strings.Join(places, " and "))
}

// String describes the status in one line, for progress messages.
func (e Erasure) String() string {
	text := e.State
	if len(e.PendingNodes) > 0 {
		text += fmt.Sprintf(" on nodes %v", e.PendingNodes)
	}
	if len(e.RemainsIn) > 0 {
		text += " only in this topic"
	}
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	return text
}

// Erasure returns the status of the stream's newest erasure. The error wraps ErrNoErasure if the
// stream has none.
func (s *Stream) Erasure(ctx context.Context) (status Erasure, err error) {
	if status, err = s.client.callErasure(ctx, http.MethodGet, s.path()+"/erasure"); err != nil {
		return status, fmt.Errorf("read the erasure of %s stream %q: %w", s.topic, s.key, err)
	}
	return status, nil
}

// AwaitErasure waits until the stream's newest erasure is done. A node that is down keeps it
// pending, and it goes on if ctx ends first. After two seconds, progress is called with the status,
// and again whenever that changes; it may be nil. The error wraps ErrDataRemains if another topic has the data.
func (s *Stream) AwaitErasure(ctx context.Context, progress func(Erasure)) error {
	_, err := awaitErasure(ctx, fmt.Sprintf("%s stream %q", s.topic, s.key), progress, s.Erasure)
	return err
}

func awaitErasure(ctx context.Context, name string, progress func(Erasure), read func(context.Context) (Erasure, error)) (Erasure, error) {
	const quiet = 2 * time.Second
	began, reported := time.Now(), ""
	for wait := minBackoff; ; wait = min(2*wait, maxBackoff) {
		status, err := read(ctx)
		if err != nil || status.Done() {
			return status, cmp.Or(err, status.Err())
		}
		if progress != nil && time.Since(began) >= quiet && status.String() != reported {
			reported = status.String()
			progress(status)
		}
		if sleep.For(ctx, wait) != nil {
			return status, fmt.Errorf("the erasure of %s is %s (%w)", name, status, context.Cause(ctx))
		}
	}
}

func (c *Client) callErasure(ctx context.Context, method, path string) (status Erasure, err error) {
	got, err := c.requestPath(ctx, method, path, ExpectAny)
	if err == nil {
		err = json.Unmarshal(got.body, &status)
	}
	return status, err
}

// request sends a request without a body to the stream's path plus a suffix. Any status but
// success is an error.
func (s *Stream) request(ctx context.Context, method, suffix string, expected Expected) (httpResponse, error) {
	return s.client.requestPath(ctx, method, s.path()+suffix, expected)
}

func (c *Client) requestPath(ctx context.Context, method, path string, expected Expected) (httpResponse, error) {
	got, err := c.doHTTP(ctx, func(ctx context.Context, base string) (*http.Request, error) {
		r, err := http.NewRequestWithContext(ctx, method, base+path, nil)
		if err == nil && expected != ExpectAny {
			r.Header.Set("Expected-Version", expected.String())
		}
		return r, err
	})
	if err != nil || got.status < http.StatusMultipleChoices {
		return got, err
	}
	switch rejection := got.statusError(); {
	case rejection.Kind == noStream:
		return got, ErrStreamNotFound
	case rejection.Kind == "no-erasure":
		return got, ErrNoErasure
	case rejection.Kind == "no-route", got.status == http.StatusMethodNotAllowed, got.status == http.StatusNotImplemented:
		return got, ErrOldNode
	default:
		return got, rejection
	}
}
