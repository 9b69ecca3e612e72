package recordcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

// numberBytes is the size of a plain 64-bit number, which often starts like the id of a schema.
const numberBytes = 8

// printedDecoding is what the JSON output has beside the bytes of a key or value.
type printedDecoding struct {
	SchemaID int32           `json:"schemaId"`
	Format   string          `json:"format,omitempty"`
	Data     json.RawMessage `json:"data,omitempty"`
	Error    string          `json:"error,omitempty"`
}

// A decoding decodes records with the registry in the flags, or else with the cluster's own.
type decoding struct {
	*cli.Globals
	registry *schemas.Registry // nil without one
	session  *schemas.Session
	// The built-in registry is looked for only when a record seems to name a schema, so plain topics need no HTTP.
	hasLooked bool
	missing   error // why it was not found, until the user has been told
}

// startDecoding makes the printer decode. The caller calls the result when it has printed all records.
func (c *consume) startDecoding(ctx context.Context) (stop func(), err error) {
	if c.raw {
		return func() {}, nil
	}
	config, err := c.registry.Config(c.Getenv)
	if err != nil {
		return nil, err
	}
	decoder := &decoding{Globals: c.Globals}
	if config != nil {
		decoder.use(config)
	}
	c.printer.decoder = func(r *kgo.Record, part string, data []byte) *printedDecoding {
		p := schemas.Part{Topic: r.Topic, IsKey: part == "key", Data: data, Value: r.Value}
		for _, h := range r.Headers {
			p.ApplyHeader([]byte(h.Key), h.Value)
		}
		d := decoder.decode(ctx, p)
		if d == nil {
			return nil
		}
		if d.Error != "" {
			fmt.Fprintf(c.Err, "warning: the %s at %d/%d is not decoded: %s\n", part, r.Partition, r.Offset, command.Escape(d.Error))
		}
		return &printedDecoding{SchemaID: d.SchemaID, Format: d.Format, Data: json.RawMessage(d.Text), Error: d.Error}
	}
	return func() { decoder.registry.Close() }, nil
}

func (d *decoding) use(config *schemas.Config) {
	d.registry, d.hasLooked = schemas.New(config, nil), true
	d.session = d.registry.Session(nil)
}

func (d *decoding) decode(ctx context.Context, p schemas.Part) *schemas.Decoded {
	if !p.NamesSchema() {
		return nil
	}
	if !d.hasLooked {
		d.hasLooked, d.missing = true, d.findBuiltIn(ctx)
	}
	if d.missing != nil && len(p.Data) != numberBytes {
		fmt.Fprintf(d.Err, "warning: the records seem to have schemas, but are not decoded: %s; name a node of the brokers' cluster with --http, or add --raw\n", command.OneLine(d.missing.Error()))
		d.missing = nil
	}
	return d.session.DecodeWaiting(ctx, p)
}

// findBuiltIn returns no error if the cluster says that it has no registry.
func (d *decoding) findBuiltIn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cli.ResponseTimeout)
	defer cancel()
	registry, err := d.RegistryOfBrokers(ctx)
	if err != nil {
		return err
	}
	err = registry.Call(ctx, http.MethodGet, "/schemas/types", nil, new(any))
	if err == nil {
		d.use(&schemas.Config{Transport: registry, Compile: formats.Compile})
		return nil
	}
	registry.CloseIdleConnections()
	if errors.Is(err, cli.ErrRegistryOff) {
		return nil
	}
	return err
}

// decode returns nil unless a record's key or value names a schema and the format has a decoder.
func (f *Format) decode(r *kgo.Record, part string, data []byte) *printedDecoding {
	if f.decoder == nil {
		return nil
	}
	return f.decoder(r, part, data)
}

// shown returns a key or value as JSON if it can be decoded, and otherwise as it is.
func (f *Format) shown(r *kgo.Record, part string, data []byte) []byte {
	if d := f.decode(r, part, data); d != nil && d.Error == "" {
		return d.Data
	}
	return data
}
