package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	cloudEventsBatch = "application/cloudevents-batch+json"

	// attemptTimeout bounds one attempt; the caller's context bounds all of them.
	attemptTimeout = 15 * time.Second
	// minAttemptTimeout keeps a client from giving up on nodes that are merely busy.
	minAttemptTimeout = time.Second
	minBackoff        = 10 * time.Millisecond
	maxBackoff        = time.Second

	// defaultReadLimit is how many events the server returns for a read without a limit.
	defaultReadLimit = 100

	// maxResponseBytes bounds the size of a response.
	maxResponseBytes = 256 << 20

	// unknownTopicTimeout is how long a request for an unknown topic or queue is retried: one that was just created may not
	// have reached every node.
	unknownTopicTimeout = time.Second
	// minUnknownTopicAttempts is the minimum number of those attempts, for machines that stall for longer than the
	// timeout.
	minUnknownTopicAttempts = 3
)

// An httpResponse is a response of the HTTP API.
type httpResponse struct {
	status int
	header http.Header
	body   []byte
}

func (s *Stream) path() string {
	return "/v1/topics/" + url.PathEscape(s.topic) + "/streams/" + url.PathEscape(s.key)
}

func (s *Stream) appendHTTP(ctx context.Context, expected Expected, events []Event, unknown bool) (AppendResult, error) {
	body, err := encodeEvents(events)
	if err != nil {
		return AppendResult{}, fmt.Errorf("append to %s stream %q: %w", s.topic, s.key, err)
	}
	got, err := s.post(ctx, func(ctx context.Context, base string) (*http.Request, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, base+s.path(), bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		r.Header.Set("Content-Type", cloudEventsBatch)
		r.Header.Set("Expected-Version", expected.String())
		s.client.askForWholeStreams(r)
		return r, nil
	}, unknown)
	if err != nil {
		return AppendResult{}, fmt.Errorf("append to %s stream %q: %w", s.topic, s.key, err)
	}
	switch got.status {
	case http.StatusOK, http.StatusCreated:
		return parseAppended(got)
	case http.StatusConflict:
		return AppendResult{}, s.parseConflict(expected, got) // or an id is reused, or the topic is not an event store
	default:
		return AppendResult{}, fmt.Errorf("append to %s stream %q: %w", s.topic, s.key, got.statusError())
	}
}

// askForWholeStreams applies Config.WholeStreams to the request of an append.
func (c *Client) askForWholeStreams(r *http.Request) {
	if c.config.WholeStreams {
		r.Header.Set("Prefer", "whole-stream")
	}
}

func parseAppended(got httpResponse) (AppendResult, error) {
	var body struct {
		FirstVersion int64 `json:"firstVersion"`
		LastVersion  int64 `json:"lastVersion"`
		Partition    int32 `json:"partition"`
		FirstOffset  int64 `json:"firstOffset"`
	}
	if err := json.Unmarshal(got.body, &body); err != nil {
		return AppendResult{}, fmt.Errorf("parse append response: %w", err)
	}
	return AppendResult{
		FirstVersion: body.FirstVersion, LastVersion: body.LastVersion, Partition: body.Partition,
		FirstOffset: body.FirstOffset, Duplicate: got.status == http.StatusOK,
	}, nil
}

func (s *Stream) parseConflict(expected Expected, got httpResponse) error {
	var body struct {
		Actual *int64            `json:"actual"`
		Events []json.RawMessage `json:"events"`
	}
	if err := json.Unmarshal(got.body, &body); err != nil || body.Actual == nil {
		return fmt.Errorf("append to %s stream %q: %w", s.topic, s.key, got.statusError())
	}
	conflict := &ConflictError{Topic: s.topic, Key: s.key, Expected: expected, Actual: *body.Actual}
	for _, raw := range body.Events {
		event, err := decodeEvent(raw)
		if err != nil {
			return fmt.Errorf("append to %s stream %q: parse unseen event: %w", s.topic, s.key, err)
		}
		conflict.Unseen = append(conflict.Unseen, event)
	}
	return conflict
}

// read follows the server's links to the next page until it has all requested events.
func (s *Stream) read(ctx context.Context, request ReadRequest, types ...string) ([]Event, int64, error) {
	limit := request.Limit
	if limit <= 0 {
		limit = defaultReadLimit
	}
	var all []Event
	for target := s.path() + "?" + request.encode(types); ; {
		events, got, err := s.readPage(ctx, request, target)
		if errors.Is(err, ErrStreamNotFound) {
			return nil, -1, err
		}
		if err != nil {
			return nil, 0, err
		}
		all = append(all, events...)
		target = nextLink(got.header.Get("Link"))
		// Only a page that a filter has emptied is followed by more events.
		if target == "" || len(events) == 0 && len(types) == 0 || len(all) >= limit {
			version, err := s.versionOf(got)
			if err != nil {
				return nil, 0, err
			}
			return all, version, nil
		}
		request.From += int64(len(events))
		_, query, _ := strings.Cut(target, "?") // The link's path may have a proxy's prefix.
		target = s.path() + "?" + query
	}
}

// nextLink returns the path of a Link header (RFC 8288) with rel="next", "" if there is none.
func nextLink(header string) string {
	target, rest, found := strings.Cut(strings.TrimPrefix(header, "<"), ">")
	if !found || !strings.HasPrefix(target, "/") || !strings.Contains(rest, `rel="next"`) {
		return ""
	}
	return target
}

// encode returns the request as a query string.
func (request *ReadRequest) encode(types []string) string {
	query := url.Values{"from": {strconv.FormatInt(request.From, 10)}, "type": types}
	if request.FromEnd {
		query.Set("from", "end")
	}
	if request.Backward {
		query.Set("direction", "backward")
	}
	if request.Limit > 0 {
		query.Set("limit", strconv.Itoa(request.Limit))
	}
	if !request.Until.IsZero() {
		query.Set("until", request.Until.UTC().Format(time.RFC3339Nano))
	}
	if request.MinVersion != nil {
		query.Set("minVersion", strconv.FormatInt(*request.MinVersion, 10))
	}
	return query.Encode()
}

// getPage sends the request for one page.
func (s *Stream) getPage(ctx context.Context, request ReadRequest, target string) (httpResponse, error) {
	build := func(ctx context.Context, base string) (*http.Request, error) {
		get, err := http.NewRequestWithContext(ctx, http.MethodGet, base+target, nil)
		if err == nil && request.Records {
			get.Header.Set("Prefer", "records")
		} else if err == nil && s.warmOnly {
			get.Header.Set("Prefer", "wait=0")
		}
		return get, err
	}
	if !s.warmOnly {
		return s.client.doHTTP(ctx, build)
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	return s.client.retryHTTP(ctx, func(ctx context.Context, address string) (httpResponse, error) {
		got, err := s.client.sendToCluster(ctx, address, build)
		if got.status == http.StatusServiceUnavailable && isCold(got.statusError()) {
			giveUp()
		}
		return got, err
	})
}

// readPage reads the events of one response.
func (s *Stream) readPage(ctx context.Context, request ReadRequest, target string) ([]Event, httpResponse, error) {
	got, err := s.getPage(ctx, request, target)
	if err != nil {
		return nil, got, fmt.Errorf("read %s stream %q: %w", s.topic, s.key, err)
	}
	if got.status != http.StatusOK {
		rejection := got.statusError()
		if rejection.Kind == noStream {
			return nil, got, fmt.Errorf("read %s stream %q: %w", s.topic, s.key, ErrStreamNotFound)
		}
		return nil, got, fmt.Errorf("read %s stream %q: %w", s.topic, s.key, rejection)
	}
	request.Records = got.header.Get("Preference-Applied") == "records" // Otherwise the member would be a producer's.
	events, err := decodeEvents(got.body, request)
	if err != nil {
		return nil, got, fmt.Errorf("read %s stream %q: %w", s.topic, s.key, err)
	}
	return events, got, nil
}

// A requestBuilder returns a request for the node whose URLs start with base.
type requestBuilder func(ctx context.Context, base string) (*http.Request, error)

// send sends a request once. If cluster is not empty, only a node of that cluster serves it.
func (c *Client) send(ctx context.Context, address, cluster string, build requestBuilder) (httpResponse, error) {
	request, err := build(ctx, c.baseURL(address))
	if err != nil {
		return httpResponse{}, err
	}
	request.Header.Set("User-Agent", c.config.ClientID)
	if cluster != "" {
		request.Header.Set(clusterHeader, cluster)
	}
	response, err := c.histories.do(c.httpClient, request)
	if err != nil {
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // the caller adds the address
		}
		return httpResponse{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	if err != nil {
		return httpResponse{}, fmt.Errorf("read response: %w", err)
	}
	if len(body) > maxResponseBytes {
		return httpResponse{}, fmt.Errorf("response exceeds %d bytes", maxResponseBytes)
	}
	return httpResponse{status: response.StatusCode, header: response.Header, body: body}, nil
}

// Problem types that the client distinguishes.
const (
	problemPrefix = "urn:stela:problem:"
	noStream      = "no-stream"
	unknownTopic  = "unknown-topic"
	unknownGroup  = "unknown-group"
)

// isUnavailable reports whether the node cannot serve the request at present.
func (e *StatusError) isUnavailable() bool {
	switch e.Status {
	case http.StatusServiceUnavailable, http.StatusGatewayTimeout, http.StatusBadGateway, http.StatusTooManyRequests:
		return true
	}
	return false
}

// isRetriable reports whether another attempt may succeed.
func (e *StatusError) isRetriable(attempts int, waited time.Duration) bool {
	return e.isUnavailable() || (e.Kind == unknownTopic || e.Kind == unknownGroup) && (waited < unknownTopicTimeout || attempts < minUnknownTopicAttempts)
}

// statusError returns the problem document (RFC 9457) of the response, or else its status.
func (h httpResponse) statusError() *StatusError {
	problem := &StatusError{Status: h.status}
	var body struct {
		Type   string `json:"type"`
		Title  string `json:"title"`
		Detail string `json:"detail"`
	}
	if json.Unmarshal(h.body, &body) == nil {
		problem.Kind = strings.TrimPrefix(body.Type, problemPrefix)
		problem.Title, problem.Detail = body.Title, body.Detail
	}
	if problem.Title == "" {
		problem.Title = http.StatusText(h.status)
	}
	return problem
}
