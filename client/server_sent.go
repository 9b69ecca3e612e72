package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	eventStream = "text/event-stream"

	// silenceTimeout is how long a subscription waits for a byte. A node sends something every few
	// seconds, so a longer silence means that the node or the network has failed.
	silenceTimeout = 15 * time.Second
)

var errSilent = fmt.Errorf("the node sent nothing for %v", silenceTimeout)

// An eventSource is one connection that carries server-sent events.
type eventSource struct {
	body     io.ReadCloser
	lines    *bufio.Scanner
	watchdog *time.Timer     // ends ctx; it runs only while the source waits for the node
	ctx      context.Context //nolint:containedctx // Its cause explains why a read failed.
	close    func()
}

// openEventSource subscribes to target at one node. If lastID is not empty, the node resumes
// after it. The caller closes the source.
func (c *Client) openEventSource(ctx context.Context, address, target, lastID string) (*eventSource, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	// The connections of c.httpClient are limited, and subscriptions must not take them from appends.
	own, _ := c.config.HTTPClient()
	s := &eventSource{ctx: ctx, watchdog: time.AfterFunc(silenceTimeout, func() { cancel(errSilent) })}
	s.close = func() {
		s.watchdog.Stop()
		cancel(nil)
		if s.body != nil {
			_ = s.body.Close()
		}
		own.CloseIdleConnections()
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.baseURL(address)+target, nil)
	if err != nil {
		s.close()
		return nil, finalError{err}
	}
	request.Header.Set("Accept", eventStream)
	request.Header.Set("User-Agent", c.config.ClientID)
	if lastID != "" {
		request.Header.Set("Last-Event-ID", lastID)
	}
	if id := c.clusterID.Load(); id != nil && c.config.SameCluster {
		request.Header.Set(clusterHeader, *id)
	}
	if err := s.connect(&c.histories, own, request); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *eventSource) connect(known *histories, with *http.Client, request *http.Request) error {
	response, err := known.do(with, request) //nolint:bodyclose // s.close does.
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // The caller adds the address.
	}
	if err != nil {
		return cmp.Or(context.Cause(s.ctx), err)
	}
	s.watchdog.Stop()
	s.body = response.Body
	if response.StatusCode != http.StatusOK {
		body, err := io.ReadAll(io.LimitReader(s, maxResponseBytes))
		if err != nil {
			return err
		}
		return httpResponse{status: response.StatusCode, header: response.Header, body: body}.eventsError()
	}
	if content := response.Header.Get("Content-Type"); !strings.HasPrefix(content, eventStream) {
		return fmt.Errorf("the response is %q: %w", content, ErrOldNode)
	}
	s.lines = bufio.NewScanner(s)
	s.lines.Buffer(nil, maxResponseBytes)
	s.lines.Split(scanWholeLines)
	return nil
}

// Read implements io.Reader. The time that the subscriber spends on events does not count as
// silence.
func (s *eventSource) Read(b []byte) (int, error) {
	s.watchdog.Reset(silenceTimeout)
	defer s.watchdog.Stop()
	n, err := s.body.Read(b)
	if err != nil {
		err = cmp.Or(context.Cause(s.ctx), err)
	}
	return n, err
}

// scanWholeLines is bufio.ScanLines without the unfinished line of a broken connection.
func scanWholeLines(data []byte, _ bool) (advance int, line []byte, err error) {
	return bufio.ScanLines(data, false)
}

// next returns the next id and the data of the messages up to it. It drops the data if the
// connection ends before the id, because the next connection repeats them. It calls alive for every
// message and comment.
func (s *eventSource) next(alive func()) (id string, batch []json.RawMessage, err error) {
	var name string
	var data []byte
	size := 0
	for s.lines.Scan() {
		line := s.lines.Bytes()
		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "id":
			id = string(value)
		case "event":
			name = string(value)
		case "data":
			if size += len(value) + 1; size > maxResponseBytes {
				return "", nil, finalError{fmt.Errorf("the events before an id exceed %d bytes", maxResponseBytes)}
			}
			data = append(append(data, value...), '\n')
		}
		if len(line) > 0 {
			continue
		}
		if name == "problem" {
			return "", nil, parseFarewell(data)
		}
		alive()
		if data != nil && (name == "" || name == "message") {
			batch = append(batch, data)
		}
		if id != "" {
			return id, batch, nil
		}
		name, data = "", nil
	}
	return "", nil, cmp.Or(s.lines.Err(), errors.New("the node closed the subscription"))
}

// parseFarewell returns the error for the problem document with which a node ends a subscription.
func parseFarewell(document []byte) error {
	var problem struct {
		Status int `json:"status"`
	}
	if err := json.Unmarshal(document, &problem); err != nil {
		return finalError{fmt.Errorf("parse the problem that ended the subscription: %w", err)}
	}
	if problem.Status == http.StatusUnauthorized {
		// Security.Token may have a new token. If it does not, the next request is rejected.
		return errors.New("the subscription's login has expired")
	}
	return httpResponse{status: problem.Status, body: document}.eventsError()
}

// each passes what next returns to visit, until visit returns false or the connection ends.
func (s *eventSource) each(alive func(), visit func(id string, batch []json.RawMessage) (bool, error)) error {
	for s.ctx.Err() == nil { // Buffered events must not outlast the caller's context.
		id, batch, err := s.next(alive)
		if err != nil {
			return err
		}
		if more, err := visit(id, batch); !more {
			return err
		}
	}
	return context.Cause(s.ctx)
}
