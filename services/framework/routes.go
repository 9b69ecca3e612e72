package framework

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

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	commandTimeout = 8 * time.Second
	// tokenTimeout is how long a read waits for the state to reach its Consistency-Token.
	tokenTimeout = 2 * time.Second
	// keyTimeout is how long a read waits for the keys of personal values.
	keyTimeout = 5 * time.Second
	// maxStreamBytes is the log's limit for the key of a stream.
	maxStreamBytes = 4096

	refusedProblem = "urn:stela:problem:refused"
	parkedProblem  = "urn:stela:problem:parked"

	keyUnavailableProblem = "urn:stela:problem:key-unavailable"
	keyDeniedProblem      = "urn:stela:problem:key-not-permitted"
)

// routes are the HTTP API of a component.
type routes struct {
	component  Component
	definition Definition
	service    *Service // set by addTo
}

type route struct {
	method, path string
	permission   gatekeeper.Permission
	handler      web.Handler
}

func newRoutes(component Component, definition Definition) *routes {
	return &routes{component: component, definition: definition}
}

func (a *routes) readPermission() gatekeeper.Permission {
	topics := a.definition.foldedTopics()
	if keys := a.definition.keys; keys != nil { // The response has what only the keys reveal.
		topics = append(slices.Clip(topics), keys.Topic().Name)
	}
	return gatekeeper.OnTopics("read", topics...)
}

func (a *routes) writePermission() gatekeeper.Permission {
	return gatekeeper.OnTopics("write", a.definition.Topic)
}

func (a *routes) all() []route {
	if a.definition.external != nil {
		return a.queries(a.readPermission())
	}
	path := "/" + a.definition.Name + "/{id}"
	all := []route{{http.MethodGet, path, a.readPermission(), a.get}}
	if model, ok := a.component.(lister); ok {
		for _, index := range model.indexNames() {
			all = append(all, route{
				http.MethodGet, "/" + a.definition.Name + "/" + index + "/{list}", all[0].permission,
				func(r *web.Request) error { return a.list(r, model, index) },
			})
		}
	}
	for _, name := range a.component.Commands() {
		all = append(all, route{
			http.MethodPost, path + "/" + name, a.writePermission(),
			func(r *web.Request) error { return a.post(r, name) },
		})
	}
	return all
}

func (a *routes) permissions() map[string]gatekeeper.Permission {
	permissions := map[string]gatekeeper.Permission{}
	for _, r := range a.all() {
		permissions[r.method+" "+r.path] = r.permission
	}
	return permissions
}

func (a *routes) addTo(service *Service) {
	a.service = service
	for _, r := range a.all() {
		service.Handle(r.method, r.path, r.handler)
	}
}

// A CommandResponse is the body of the response to a command.
type CommandResponse struct {
	// Duplicate says that an earlier request with this key has appended the events.
	Duplicate bool `json:"duplicate"`
	// Version is that of the last event that this request has appended. If there is none, it is the
	// stream's current version, which is -1 without events.
	Version int64 `json:"version"`
	// Result is what the handler has passed to Decider.Return, if anything.
	Result json.RawMessage `json:"result,omitempty"`
}

func (a *routes) post(r *web.Request, name string) error {
	response, err := a.command(r.Context(), name, r.Name("id"), r.Header("Idempotency-Key"), r.Body(), nil, func(reached client.Offsets) { a.setToken(r, reached) })
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, response)
}

func (a *routes) setToken(r *web.Request, offsets client.Offsets) {
	r.SetHeader("Consistency-Token", a.service.MarkToken(offsets.String()))
}

// command runs a command. It calls reached with the offsets that cover the state that the command has
// written, or on which it was refused. layout becomes Input.layout.
func (a *routes) command(ctx context.Context, name, stream, key string, body []byte, layout *jsonmembers.Layout, reached func(client.Offsets)) (response CommandResponse, err error) {
	if key == "" {
		return response, web.NewProblem(http.StatusBadRequest, "header Idempotency-Key is missing: send a unique one per command, and the same one in retries")
	}
	if len(stream) > maxStreamBytes {
		return response, web.NewProblem(http.StatusBadRequest, "the id has %d bytes; use at most %d", len(stream), maxStreamBytes)
	}
	command, err := a.component.NewCommand(name, stream, key, body)
	if err != nil {
		return response, web.NewProblem(http.StatusBadRequest, "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	result, err := a.service.command(ctx, Input{StoredEvent: command, layout: layout})
	if err == nil {
		err = a.service.read(func(tx *state.Tx) error {
			if offsets := a.service.session.reached(tx); len(offsets) > 0 {
				reached(offsets)
			}
			return nil
		})
	}
	switch {
	case err != nil:
		return response, commandProblem(err)
	case result.Refusal != "":
		return response, &web.Problem{Type: refusedProblem, Status: http.StatusConflict, Title: "the command was refused", Detail: result.Refusal}
	}
	return CommandResponse{result.Duplicate, result.version, json.RawMessage(result.Returned)}, nil
}

func commandProblem(err error) error {
	switch {
	case errors.Is(err, ErrParked):
		return newParkedProblem("")
	case errors.Is(err, errRejected), errors.Is(err, personal.ErrNoPerson):
		return web.NewProblem(http.StatusUnprocessableEntity, "%v", err)
	case errors.Is(err, personal.ErrUnavailable) && errors.Is(err, context.DeadlineExceeded):
		return keyProblem(fmt.Errorf("%w; the command may still take effect, so restore the topic and retry with the same Idempotency-Key", err))
	case errors.Is(err, errTimerDue):
		return web.NewProblem(http.StatusServiceUnavailable, "%v; retry with the same Idempotency-Key", err).WithRetryAfter(1)
	case errors.Is(err, ErrNotReady), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return web.NewProblem(http.StatusServiceUnavailable, "the command may or may not take effect (%v); retry with the same Idempotency-Key", err).WithRetryAfter(1)
	}
	return keyProblem(err)
}

// keyProblem explains why the service cannot use a key. It returns other errors as they are.
func keyProblem(err error) error {
	switch {
	case errors.Is(err, personal.ErrUnavailable):
		return &web.Problem{Type: keyUnavailableProblem, Status: http.StatusServiceUnavailable, Title: "a key is unavailable", Detail: err.Error(), RetryAfter: 1}
	case errors.Is(err, personal.ErrNotPermitted):
		return &web.Problem{Type: keyDeniedProblem, Status: http.StatusInternalServerError, Title: "the service may not use the key topic", Detail: err.Error()}
	}
	return err
}

// get responds with a stream's state, or with a row.
func (a *routes) get(r *web.Request) error {
	return a.read(r, r.Name("id"), func(tx *state.Tx) (any, error) { return a.state(r, tx, r.Name("id")) })
}

func (a *routes) state(r *web.Request, tx *state.Tx, stream string) (any, error) {
	topics := a.definition.foldedTopics()
	isParked := func(topic string) bool {
		return tx.IsParked(state.ParkedEvents, state.Stream{Topic: topic, Key: stream})
	}
	if r.Query("stale") != "true" && (a.definition.divided || a.service.parkedEventsLocked() > 0) && slices.ContainsFunc(topics, isParked) {
		return nil, newParkedProblem(", and ?stale=true returns the state before them")
	}
	if value, found := a.component.State(tx, stream); found {
		return value, nil
	}
	if slices.ContainsFunc(topics, func(topic string) bool { return IsErased(tx, topic, stream) }) {
		return nil, web.NewProblem(http.StatusGone, "stream %q of %s was erased", stream, a.definition.Name)
	}
	return nil, a.notFoundProblem(stream)
}

func (a *routes) notFoundProblem(stream string) error {
	return web.NewProblem(http.StatusNotFound, "%s has no stream %q", a.definition.Name, stream)
}

func newParkedProblem(advice string) error {
	return &web.Problem{Type: parkedProblem, Status: http.StatusServiceUnavailable, Title: "the stream is parked", Detail: ErrParked.Error() + advice}
}

// parkedEventsLocked returns how many events the state lacks. Only a visitor of Read may call it.
func (s *Service) parkedEventsLocked() int64 { return s.session.core.lot.Events() }

func tokenOffsets(r *web.Request) (client.Offsets, error) {
	offsets, _ := history.Cut(r.Header("Consistency-Token"))
	target, err := client.ParseOffsets(offsets)
	if err != nil {
		return nil, web.NewProblem(http.StatusBadRequest, "header Consistency-Token is invalid: send the one from a command's response, unchanged")
	}
	return target, nil
}

// read responds with the result of a query on a state that is at least as new as the request's
// Consistency-Token.
func (a *routes) read(r *web.Request, stream string, query func(*state.Tx) (any, error)) error {
	target, err := tokenOffsets(r)
	if err != nil {
		return err
	}
	for topic := range target {
		if folded := a.definition.foldedTopics(); !slices.Contains(folded, topic) {
			return web.NewProblem(http.StatusBadRequest, "header Consistency-Token is for topic %q, but %s folds only %s, and a token does not cover the reactions to its command; "+
				"read without it until the change appears", topic, a.definition.Name, strings.Join(folded, ", "))
		}
	}
	if err := a.checkToken(r, target); err != nil {
		return err
	}
	var value any
	err = a.readAt(r, stream, target, func(tx *state.Tx) (err error) {
		value, err = query(tx)
		return err
	})
	switch {
	case err != nil:
		return err
	case a.definition.keys != nil:
		return a.reveal(r, value)
	}
	return r.JSON(http.StatusOK, fastjson.Addressable(value))
}

func (a *routes) checkToken(r *web.Request, offsets client.Offsets) error {
	return a.service.CheckToken(r.Context(), r.Header("Consistency-Token"), offsets)
}

// readAt calls visit once the state has reached target. stream is the only one that visit looks at, or "".
func (a *routes) readAt(r *web.Request, stream string, target client.Offsets, visit func(*state.Tx) error) error {
	if !a.service.hasCaughtUp() {
		return unavailableProblem(ErrNotReady) // A partial state would hide streams that exist.
	}
	ctx, cancel := context.WithTimeout(r.Context(), tokenTimeout)
	defer cancel()
	if a.definition.divided && stream != "" {
		return a.readDivided(ctx, stream, target, visit)
	}
	var problem error
	err := a.service.Await(ctx, func(tx *state.Tx) (bool, error) {
		if !tx.Folded().Includes(target) {
			return false, nil
		}
		if parked := a.service.parkedEventsLocked(); parked > 0 { // Any row or list may lack them.
			r.SetHeader("Parked-Events", strconv.FormatInt(parked, 10))
		}
		problem = visit(tx)
		return true, nil
	})
	if missing, ok := errors.AsType[*web.Problem](problem); ok && missing.Status == http.StatusNotFound && err == nil {
		err = a.service.Ready() // A state that has fallen behind must not deny that something exists.
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return a.unreachedProblem(r.Context(), target)
	case err != nil:
		return unavailableProblem(err)
	}
	return problem
}

// readDivided is the part of readAt for a divided entity.
func (a *routes) readDivided(ctx context.Context, stream string, target client.Offsets, visit func(*state.Tx) error) error {
	err := a.service.readStream(ctx, stream, target, visit)
	if missing, ok := errors.AsType[*web.Problem](err); ok && missing.Status == http.StatusNotFound {
		err = cmp.Or(a.service.read(func(*state.Tx) error { return a.service.session.checkLag() }), err)
	}
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrNotReady) {
		return a.unreachedProblem(context.WithoutCancel(ctx), target)
	}
	return unavailableProblem(err)
}

// unreachedProblem says why the state has not reached a token. The status is 503 even for a token beyond
// the log's end, because a node that is cut off may report an earlier end.
func (a *routes) unreachedProblem(ctx context.Context, target client.Offsets) error {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	reason := " yet"
	if end, err := a.service.config.Client.EndOffsets(ctx, a.definition.foldedTopics()...); err == nil && !end.Includes(target) {
		reason = ", which lies beyond the end of its topic; if it is from another cluster or from before a reset, read without it"
	}
	return web.NewProblem(http.StatusServiceUnavailable, "this instance has not reached the Consistency-Token%s", reason).WithRetryAfter(1)
}

// open decrypts the personal values for a response.
func (a *routes) open(r *web.Request, pointer any) error {
	ctx, cancel := context.WithTimeout(r.Context(), keyTimeout)
	defer cancel()
	r.SetHeader("Cache-Control", "no-store")
	return keyProblem(a.definition.keys.Open(ctx, pointer))
}

// reveal responds with a state whose personal values are decrypted.
func (a *routes) reveal(r *web.Request, value any) error {
	if err := a.open(r, &value); err != nil {
		return err
	}
	body, err := personal.Reveal(fastjson.Addressable(value))
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, json.RawMessage(body))
}

// hasCaughtUp reports whether the state has reached the end that the log had at the start. Unlike
// Ready, it stays true while the log does not respond.
func (s *Service) hasCaughtUp() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.session != nil && s.session.ready.Load()
}
