package framework

import (
	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/inputs"
)

// unwrap converts a structured record to binary mode. It leaves the record to a reaction to the
// type "", if there is one and the event's type has none.
func (s sources) unwrap(r *client.Record) error {
	if !inputs.IsStructured(r) {
		return nil
	}
	binary, err := inputs.InBinaryMode(*r)
	if isDeclared := err == nil && !s.skips(&binary); !isDeclared && !s.skips(r) {
		return nil
	}
	if err == nil {
		*r = binary
	}
	return err
}

// unwrapOf converts a structured record to binary mode, if it comes from a writer.
func unwrapOf(writer string, r *client.Record) {
	if inputs.IsStructured(r) {
		binary, err := inputs.InBinaryMode(*r)
		if source, _ := binary.LastHeader(event.HeaderSource); err == nil && string(source) == event.Source(writer) {
			*r = binary
		}
	}
}
