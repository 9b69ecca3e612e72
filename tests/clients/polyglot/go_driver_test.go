package polyglot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

type goDriver struct {
	client  *client.Client
	timeout time.Duration
	cursor  client.Cursor
}

func (d *goDriver) serve() {
	for in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); ; {
		var s step
		if in.Decode(&s) != nil {
			return
		}
		result, err := d.run(&s)
		if err != nil {
			result = failure(err)
		}
		if out.Encode(result) != nil {
			return
		}
	}
}

func failure(err error) object {
	kind := "unknown"
	if conflict, ok := errors.AsType[*client.ConflictError](err); ok {
		return object{"error": "conflict", "actual": conflict.Actual}
	}
	switch rejection, isRejected := errors.AsType[*client.StatusError](err); {
	case errors.As(err, new(*client.ConditionError)):
		kind = "conflict"
	case errors.As(err, new(*client.TruncatedError)):
		kind = "stream-truncated"
	case errors.Is(err, client.ErrNotStored):
		kind = "unavailable"
	case isRejected && rejection.Kind != "":
		kind = rejection.Kind
	}
	return object{"error": kind, "message": err.Error()}
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func (d *goDriver) connect(s *step) (err error) {
	config := client.Config{HTTP: s.Nodes, Security: client.Security{User: s.User, Password: s.Password}}
	if s.CA != "" {
		if config.Security.TLS, err = client.ReadCertificates(filepath.Dir(s.CA)); err != nil {
			return err
		}
	}
	d.timeout = milliseconds(s.Timeout)
	d.client, err = client.New(config)
	return err
}

func (d *goDriver) run(s *step) (any, error) {
	if s.Op == "connect" {
		return object{}, d.connect(s)
	}
	ctx, cancel := context.WithTimeout(context.Background(), d.timeout)
	defer cancel()
	if !s.Resume {
		d.cursor = ""
	}
	switch stream := d.client.Stream(s.Topic, s.Key); s.Op {
	case "append", "atomic":
		return d.append(ctx, s)
	case "read":
		events, _, err := stream.ReadTypes(ctx, client.ReadRequest{From: s.From, Backward: s.Backward, FromEnd: s.Backward}, s.Types...)
		if errors.Is(err, client.ErrStreamNotFound) {
			err = nil
		}
		return shown(s.Key, events...), err
	case "follow", "query", "subscribe":
		return d.collect(ctx, s)
	case "increment":
		result, err := stream.Handle(ctx, client.Command{ID: s.ID, Decide: increment})
		return object{"version": result.Version, "duplicate": result.Duplicate}, err
	case "send":
		_, err := stream.Append(ctx, client.ExpectAny, client.Event{ID: s.ID, Type: "job", Source: "/test", Data: []byte(strconv.Quote(s.ID))})
		return object{}, err
	case "work":
		return d.work(ctx, s)
	default:
		return d.audit(context.WithoutCancel(ctx), s)
	}
}

func increment(history []client.Event) (_ []client.Event, err error) {
	var n int64
	if len(history) > 0 {
		n, err = strconv.ParseInt(string(history[len(history)-1].Data), 10, 64)
	}
	return []client.Event{{Type: "t", Source: "/test", Data: fmt.Append(nil, n+1)}}, err
}

func expectation(value any) client.Expected {
	if version, ok := value.(float64); ok {
		return client.Expected(version)
	}
	return map[any]client.Expected{"none": client.ExpectNone, "exists": client.ExpectExists, "any": client.ExpectAny}[value]
}

func (d *goDriver) append(ctx context.Context, s *step) (any, error) {
	var events []client.Event
	request := client.TopicAppend{Expected: map[string]client.Expected{}}
	for _, given := range s.Events {
		e := client.Event{ID: given.ID, Type: given.Type, Source: "/test", Data: given.Data}
		if given.Bytes != nil {
			e.Data, e.Format = given.Bytes, client.FormatBinary
		}
		if err := e.SetTags(given.Tags...); err != nil {
			return nil, err
		}
		events, request.Events = append(events, e), append(request.Events, client.TopicEvent{Event: e, Key: given.Key})
	}
	if s.Op == "append" {
		result, err := d.client.Stream(s.Topic, s.Key).FailFast(d.timeout).Append(ctx, expectation(s.Expected), events...)
		return object{"version": result.LastVersion, "duplicate": result.Duplicate}, err
	}
	for key, version := range s.Versions {
		request.Expected[key] = expectation(version)
	}
	if s.Query != nil {
		request.Condition = &client.Condition{FailIfEventsMatch: s.Query, After: d.cursor}
	}
	return d.client.Append(ctx, s.Topic, request)
}

func shown(key string, events ...client.Event) []event {
	list := make([]event, len(events))
	for i, e := range events {
		if list[i] = (event{ID: e.ID, Type: e.Type, Key: key, Tags: e.Tags(), Data: e.Data, Version: &e.Version}); e.Format == client.FormatBinary {
			list[i].Data, list[i].Bytes = nil, e.Data
		}
	}
	return list
}

func (d *goDriver) collect(ctx context.Context, s *step) (events []event, _ error) {
	if s.Op == "follow" {
		for e, err := range d.client.Stream(s.Topic, s.Key).Subscribe(ctx, client.StreamSubscription{From: s.From}) {
			if events = append(events, shown(s.Key, e)...); err != nil || len(events) == s.Count {
				return events, err
			}
		}
	}
	pages := d.client.Subscribe(ctx, s.Topic, client.TopicSubscription{After: d.cursor})
	if s.Op == "query" {
		pages = func(yield func(client.EventPage, error) bool) { yield(d.client.ReadQuery(ctx, s.Topic, s.Query)) }
	}
	for page, err := range pages {
		for _, e := range page.Events {
			events = append(events, shown(e.Key, e.Event)...)
		}
		if d.cursor = page.Cursor; err != nil || len(events) >= s.Count {
			return events, err
		}
	}
	return nil, ctx.Err()
}

// An audit is what a subscriber has seen, with its peak memory in KiB after a quarter of the events and at the end.
type audit struct {
	Events    int   `json:"events"`
	Misplaced int   `json:"misplaced"`
	Early     int64 `json:"early"`
	Late      int64 `json:"late"`
}

func (d *goDriver) audit(ctx context.Context, s *step) (a audit, _ error) {
	next := map[string]int64{}
	for page, err := range d.client.Subscribe(ctx, s.Topic, client.TopicSubscription{}) {
		for _, e := range page.Events {
			if a.Events++; e.Version != next[e.Key] {
				a.Misplaced++
			}
			next[e.Key] = e.Version + 1
		}
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		if a.Late = int64(memory.Sys >> 10); a.Events < s.Count/4 {
			a.Early = a.Late
		}
		if err != nil || a.Events >= s.Count {
			return a, err
		}
	}
	return a, ctx.Err()
}

func (d *goDriver) work(ctx context.Context, s *step) (seen []string, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	config := client.WorkerConfig{Topic: s.Topic, DrainTimeout: milliseconds(s.Drain)}
	err = d.client.Queue(s.Topic).Work(ctx, config, func(ctx context.Context, m *client.Message) error {
		job, err := strconv.Unquote(string(m.Value))
		mu.Lock()
		if seen = append(seen, fmt.Sprint(job, " ", m.Deliveries)); len(seen) >= s.Count {
			stop()
		}
		mu.Unlock()
		switch {
		case err != nil, job == "bad":
			return client.Reject(err)
		case job == "flaky" && m.Deliveries == 1:
			return errors.New(job)
		}
		return sleep.For(ctx, milliseconds(s.Busy))
	})
	slices.Sort(seen)
	return seen, err
}
