package framework

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/internal/gatekeeper"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// A Request is what the handler of a Route gets. Its methods fail with the same problems as the
// components' own routes, so a handler can return their errors as they are. A handler may send commands
// and read from several goroutines, if it waits for them before it returns.
type Request struct {
	*web.Request

	components map[string]*routes
	check      gatekeeper.Check // nil if the caller needs no permissions

	mu      sync.Mutex     // guards written, and orders the changes of the Consistency-Token
	written client.Offsets // covers the commands that the handler has sent
}

// use returns a component's routes if the caller has the permission for them.
func (r *Request) use(component string, needed func(*routes) gatekeeper.Permission) (*routes, error) {
	switch a := r.components[component]; {
	case a == nil:
		return nil, fmt.Errorf("there is no component %q: use one of %s", component, strings.Join(slices.Sorted(maps.Keys(r.components)), ", "))
	case a.definition.external != nil:
		return nil, fmt.Errorf("%s has its rows in PostgreSQL: add the route with postgres.Query", component)
	case r.check != nil:
		return a, r.check(r.Request, needed(a))
	default:
		return a, nil
	}
}

// Command sends a command to a stream of an entity. key is its Idempotency-Key, and body is encoded as
// JSON unless it is a []byte. A refusal is a *web.Problem with status 409. Command sets the
// response's Consistency-Token.
func (r *Request) Command(entity, stream, command, key string, body any) (CommandResponse, error) {
	a, err := r.use(entity, (*routes).writePermission)
	data, isEncoded := body.([]byte)
	var layout *jsonmembers.Layout
	if err == nil && !isEncoded && body != nil {
		layout = a.definition.bodies[command]
		data, err = personal.Reveal(fastjson.Addressable(body))
	}
	if err != nil {
		return CommandResponse{}, err
	}
	return a.command(r.Context(), command, stream, key, data, layout, func(reached client.Offsets) {
		r.mu.Lock()
		defer r.mu.Unlock()
		reached = progress.Max(reached, r.written) // A parallel command may have got further.
		maps.Copy(r.written, reached)
		a.setToken(r.Request, reached)
	})
}

// Read calls visit with the state of a component, as for ReadModel.List. It first waits for the
// request's Consistency-Token and its own commands, if the component folds their topics. visit must be quick,
// and must not use the Request for another read or a command.
func (r *Request) Read(component string, visit func(tx *state.Tx) error) error {
	return r.ReadStream(component, "", visit)
}

// ReadStream is Read for a visit that looks only at one stream, as for Rows.Read. A divided entity offers no other read.
func (r *Request) ReadStream(component, stream string, visit func(tx *state.Tx) error) error {
	a, err := r.use(component, (*routes).readPermission)
	if err != nil {
		return err
	}
	target, err := tokenOffsets(r.Request)
	if err != nil {
		return err
	}
	isUnrelated := func(topic string, _ []int64) bool { return !slices.Contains(a.definition.foldedTopics(), topic) }
	maps.DeleteFunc(target, isUnrelated)
	if err := a.checkToken(r.Request, target); err != nil {
		return err
	}
	r.mu.Lock()
	maps.Copy(target, progress.Max(r.written, target))
	r.mu.Unlock()
	maps.DeleteFunc(target, isUnrelated)
	return a.readAt(r.Request, stream, target, visit)
}

// Get is Request.Read for the state of one stream, or one row of a read model. It decrypts personal values.
func Get[S any](r *Request, component, id string) (s S, err error) {
	a := r.components[component]
	err = r.ReadStream(component, id, func(tx *state.Tx) error {
		value, err := a.state(r.Request, tx, id)
		var ok bool
		if s, ok = value.(S); err == nil && !ok {
			return fmt.Errorf("the state of %s is a %T, not a %T", component, value, s)
		}
		return err
	})
	if errors.Is(err, errDivided) { // The id is empty, which stands for all streams in ReadStream.
		return s, a.notFoundProblem(id)
	}
	if err == nil && a.definition.keys != nil {
		err = a.open(r.Request, &s)
	}
	return s, err
}
