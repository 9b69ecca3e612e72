package framework

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/state"
)

const (
	// resultAttribute is on the first event of a command that has returned a result.
	resultAttribute = "commandresult"
	// maxResultBytes is the log's limit for an attribute.
	maxResultBytes = 4 << 10
)

// commandResults has the JSON of each result, by stream and id of the command. It is left out of the
// digest, because earlier releases fold the same events without it.
var commandResults = state.NewLocalTable[string]("result")

// Return sets the result that the sender of a command gets. Other inputs have no sender, so it has no
// effect on them. The result is stored with the command's events, and a repeated command gets it again.
// Its JSON may have up to 4 KiB, and no personal values.
func (d *Decider) Return(result any) error {
	data, err := fastjson.Marshal(fastjson.Addressable(result))
	data = commandline.AppendEscapedJSON(nil, data) // An attribute must not have control characters.
	switch {
	case errors.Is(err, personal.ErrPlaintext), d.keys != nil && result != nil && !personal.IsPlaintext(result):
		err = errors.New("the result has a personal value: let the caller read it from the state")
	case err != nil:
		err = fmt.Errorf("encode the result: %w", err)
	case len(data) > maxResultBytes:
		err = fmt.Errorf("the result has %d bytes: return at most %d, and let the caller read the rest from the state", len(data), maxResultBytes)
	}
	d.returned, d.err = string(data), cmp.Or(d.err, err)
	return err
}

// rememberResult stores the result that the event of a command carries.
func (c *Core) rememberResult(tx *state.Tx, r *client.Record, e *event.StoredEvent) {
	if result, found := r.LastHeader("ce_" + resultAttribute); found && !c.isErased(tx, e.Topic, e.Stream) {
		commandResults.Put(tx, string(result), e.Stream, e.Causation)
	}
}
