package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// get responds with the current state of an order from the read model, or its state at a time or version of its stream
// in order-events.
func (g *Gateway) get(r *web.Request) error {
	outside, err := parseOutside(r)
	if err != nil {
		return err
	}
	at, version, count := r.Query("at"), r.Query("version"), r.Query("count")
	if count != "" && (count != "events" || version == "") {
		return web.NewProblem(http.StatusBadRequest, "count=%.40s: expected count=events, together with version", count)
	}
	if at == "" && version == "" {
		var view api.View
		if _, err := g.proxy(r, event.Query, &view); err != nil {
			return err
		}
		g.addAddress(r, &view)
		return r.JSON(http.StatusOK, view)
	}
	until, last, err := parseTimeTravel(at, version)
	if err != nil {
		return err
	}
	id := r.Name("id")
	events, missing, err := g.events(r.Context(), id)
	if err != nil {
		return err
	}
	if missing != nil {
		return web.NewProblem(http.StatusServiceUnavailable, "cannot read warehouse events: %v", missing).WithRetryAfter(1)
	}
	if last >= 0 {
		// A version of the order's stream is converted to the time at which it was written.
		i := indexOfVersion(events, last, count != "")
		if i < 0 {
			return web.NewProblem(http.StatusNotFound, "order %q has no version %d", id, last)
		}
		until, last = events[i].Time, events[i].Version
	}
	var d api.Document
	found := false
	for _, e := range events {
		if e.Time.After(until) || e.Data == nil || (last >= 0 && e.Topic == event.OrderEvents && e.Version > last) {
			continue
		}
		found = true
		d.Apply(e)
	}
	if !found {
		return web.NewProblem(http.StatusNotFound, "there was no order %q at that point", id)
	}
	if d.Contested() {
		d = d.Select(outside)
	}
	view := d.View(id, until)
	g.addAddress(r, &view)
	view.Degraded = false // only a current order can be slow
	return r.JSON(http.StatusOK, view)
}

// indexOfVersion finds an event of order-events, or returns -1. The version of a timer's record stands for the event
// after it. With onlyEvents, such records do not count.
func indexOfVersion(events []event.StoredEvent, version int64, onlyEvents bool) int {
	var earlier int64
	for i, e := range events {
		if e.Topic != event.OrderEvents {
			continue
		}
		if onlyEvents && earlier == version || !onlyEvents && e.Version >= version {
			return i
		}
		earlier++
	}
	return -1
}

// parseOutside reports whether the caller means the order from outside; see api.Document.Select.
func parseOutside(r *web.Request) (bool, error) {
	text := r.Query("outside")
	if text != "" && text != "true" && text != "false" {
		return false, web.NewProblem(http.StatusBadRequest, "outside=%.40s: expected true or false", text)
	}
	return text == "true", nil
}

func fold(events []event.StoredEvent) *api.Document {
	var d api.Document
	for _, e := range events {
		if e.Data != nil {
			d.Apply(e)
		}
	}
	return &d
}

// selectEvents keeps the events of one order, if two orders have the same id.
func selectEvents(events []event.StoredEvent, outside bool) []event.StoredEvent {
	if !fold(events).Contested() {
		return events
	}
	return slices.DeleteFunc(events, func(e event.StoredEvent) bool {
		_, rejection := e.Data.(event.OrderRejected)
		return outside == (rejection || e.Topic == event.OrderCommands)
	})
}

func parseTimeTravel(at, version string) (until time.Time, last int64, err error) {
	last = -1
	switch {
	case at != "" && version != "":
		return until, last, web.NewProblem(http.StatusBadRequest, "at and version exclude each other")
	case at != "":
		if until, err = parse.Time(parse.RestorePlus(at), time.Now().UTC()); err != nil {
			return until, last, web.NewProblem(http.StatusBadRequest, "at: %v", err)
		}
	default:
		if last, err = strconv.ParseInt(version, 10, 64); err != nil || last < 0 {
			return until, last, web.NewProblem(http.StatusBadRequest, "version=%.40s: expected a number of 0 or more", version)
		}
	}
	return until, last, nil
}

// A HistoryEvent is an event of an order, as a CloudEvent with its position in the log.
type HistoryEvent struct {
	SpecVersion string          `json:"specversion"`
	ID          string          `json:"id"`
	Type        string          `json:"type"`
	Source      string          `json:"source"`
	Subject     string          `json:"subject,omitempty"`
	Time        time.Time       `json:"time"`
	Correlation string          `json:"correlationid,omitempty"`
	Causation   string          `json:"causationid,omitempty"`
	Topic       string          `json:"topic"`
	Sequence    string          `json:"sequence"` // version in its stream
	Data        json.RawMessage `json:"data,omitempty"`
}

// missingText is the Warning header of an incomplete history.
const missingText = "events of the warehouse are missing: the read model is not responding or lags behind"

// history responds with all events of an order in all topics, causes before effects.
func (g *Gateway) history(r *web.Request) error {
	outside, err := parseOutside(r)
	if err != nil {
		return err
	}
	id := r.Name("id")
	events, missing, err := g.events(r.Context(), id)
	if err != nil {
		return err
	}
	if len(events) == 0 {
		return web.NewProblem(http.StatusNotFound, "no such order: %q", id)
	}
	if missing != nil {
		r.SetHeader("Warning", `199 stela "`+missingText+`"`)
	}
	list := make([]HistoryEvent, 0, len(events))
	for _, e := range selectEvents(events, outside) {
		h := HistoryEvent{
			SpecVersion: "1.0", ID: e.ID, Type: e.Type, Source: e.Source, Subject: e.Stream, Time: e.Time, Topic: e.Topic,
			Correlation: e.Correlation, Causation: e.Causation, Sequence: strconv.FormatInt(e.Version, 10),
		}
		if json.Valid(e.Value) {
			h.Data = g.revealIn(r, e.Value)
		}
		list = append(list, h)
	}
	return r.JSON(http.StatusOK, list)
}

// events reads all events of an order from the log by key, causes before effects. missing says why the events in the
// warehouse's stream are not included: only the read model knows their positions.
func (g *Gateway) events(ctx context.Context, id string) (events []event.StoredEvent, missing, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if events, err = g.ownEvents(ctx, id); err != nil {
		return nil, nil, err
	}
	// The warehouse's stream is read last, so that it includes the causes of the events above.
	warehouse, missing := g.warehouseEvents(ctx, id)
	return sortCausally(append(events, warehouse...)), missing, nil
}

// ownEvents reads the streams that have an order's id as their key.
func (g *Gateway) ownEvents(ctx context.Context, id string) ([]event.StoredEvent, error) {
	topics := []string{event.OrderCommands, event.OrderEvents, event.PaymentEvents, event.ShippingEvents}
	parts, errs := make([][]event.StoredEvent, len(topics)), make([]error, len(topics))
	var wait sync.WaitGroup
	for i, topic := range topics {
		wait.Go(func() { parts[i], errs[i] = g.readStream(ctx, topic, id) })
	}
	wait.Wait()
	err := errors.Join(errs...)
	if err != nil && ctx.Err() != nil {
		err = web.NewProblem(http.StatusServiceUnavailable, "the log is not responding").WithRetryAfter(1)
	}
	return slices.Concat(parts...), err
}

// readStream reads all events of a stream.
func (g *Gateway) readStream(ctx context.Context, topic, key string) ([]event.StoredEvent, error) {
	all, err := g.config.Client.Stream(topic, key).All(ctx)
	if errors.Is(err, client.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if topic == event.OrderEvents && slices.ContainsFunc(all, isErasure) {
		return nil, api.ErasedProblem(key)
	}
	return withoutCallRecords(decode(topic, key, all)), nil
}

func isErasure(e client.Event) bool {
	marker, ok := e.Truncation()
	return ok && marker.Erase && marker.Before > 0
}

// decode decodes events. One that cannot be decoded is returned with its type and the raw value.
func decode(topic, key string, all []client.Event) []event.StoredEvent {
	events := make([]event.StoredEvent, 0, len(all))
	for _, wire := range all {
		e, err := framework.Decode(topic, key, wire)
		if err != nil || e.Foreign {
			e.ID, e.Type, e.Source, e.Data = wire.ID, wire.Type, wire.Source, nil
		}
		events = append(events, e)
	}
	return events
}

// warehouseEvents reads an order's events in the streams of warehouses, up to their current ends. The read model
// returns the positions when it has reached these ends.
func (g *Gateway) warehouseEvents(ctx context.Context, id string) ([]event.StoredEvent, error) {
	end, err := g.config.Client.EndOffsets(ctx, event.InventoryEvents)
	if err != nil {
		return nil, err
	}
	var positions []api.Position
	path := "/v1/orders/" + url.PathEscape(id) + "/positions?cut=" + url.QueryEscape(end.String())
	_, err = g.services[event.Query].do(ctx, web.Call{Path: path, Into: &positions})
	if err != nil {
		return nil, err
	}
	var events []event.StoredEvent
	for _, p := range positions {
		all, _, err := g.config.Client.Stream(p.Topic, p.Stream).Read(ctx, client.ReadRequest{From: p.Version, Limit: 1})
		if _, truncated := errors.AsType[*client.TruncatedError](err); truncated || len(all) > 0 && all[0].Version != p.Version {
			continue // The history has only the events that can still be read.
		}
		if err != nil {
			return nil, fmt.Errorf("read version %d: %w", p.Version, err)
		}
		events = append(events, decode(p.Topic, p.Stream, all)...)
	}
	return events, nil
}

// sortCausally orders events after their causes and after earlier events of their stream, otherwise by time.
func sortCausally(events []event.StoredEvent) []event.StoredEvent {
	slices.SortFunc(events, func(a, b event.StoredEvent) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Version, b.Version))
	})
	waitsFor := func(effect, cause event.StoredEvent) bool {
		sameStream := effect.Topic == cause.Topic && effect.Stream == cause.Stream
		return (effect.Causation == cause.ID && effect.ID != cause.ID) || (sameStream && cause.Version < effect.Version)
	}
	sorted := make([]event.StoredEvent, 0, len(events))
	for remaining := slices.Clone(events); len(remaining) > 0; {
		next := slices.IndexFunc(remaining, func(e event.StoredEvent) bool {
			return !slices.ContainsFunc(remaining, func(other event.StoredEvent) bool { return waitsFor(e, other) })
		})
		if next < 0 {
			return events // a causal cycle, which only a foreign event can cause
		}
		sorted = append(sorted, remaining[next])
		remaining = slices.Delete(remaining, next, next+1)
	}
	return sorted
}
