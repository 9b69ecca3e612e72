package schemacmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
)

const avro = "AVRO"

// types has the registry's names by the values of --type and by the extensions of files.
var types = map[string]string{
	"avro": avro, "avsc": avro, "protobuf": "PROTOBUF", "proto": "PROTOBUF", "json": "JSON", "jsonschema": "JSON",
}

const inputHelp = `The file's extension gives the type: .avsc, .proto or .json. For any other file,
and for - (standard input), add --type.

A schema that imports another one needs a --reference to it. NAME is the path in
Protobuf's import, the full name of an Avro type, or the value of $ref. By default,
the subject is NAME too, and the version is the latest.`

// An input is a schema that the command line names.
type input struct {
	schemaCommand
	kind       string
	references []string
}

func (c *input) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.kind, "type", "", "avro, protobuf or json (default by the file's extension)")
	cmd.Flags().StringArrayVarP(&c.references, "reference", "r", nil, "a registered schema that this one uses, as `NAME[=SUBJECT][@VERSION]`; may be repeated")
}

// read returns the body of a request for the schema in a file.
func (c *input) read(ctx context.Context, file string) (*version, error) {
	v := &version{Type: types[strings.ToLower(cmp.Or(c.kind, strings.TrimPrefix(filepath.Ext(file), ".")))]}
	switch {
	case v.Type == "" && c.kind != "":
		return nil, command.Usagef("--type is %q; use avro, protobuf or json", c.kind)
	case v.Type == "":
		return nil, command.Usagef("the name %q does not tell the schema's type; add --type avro, protobuf or json", file)
	}
	text, err := c.readText(file)
	if err != nil {
		return nil, fmt.Errorf("read the schema: %w", err)
	}
	v.Schema = string(text)
	if isRequestBody(v.Schema) {
		return nil, fmt.Errorf("%s holds a request for the registry's API; give only the text of its member \"schema\", which 'jq -r .schema' prints", file)
	}
	if v.Type == "JSON" && c.kind == "" && isAvro(v.Schema) {
		v.Type = avro
	}
	for _, text := range c.references {
		r := parseReference(text)
		if r.Name == "" || r.Subject == "" {
			return nil, command.Usagef("--reference is %q; use NAME[=SUBJECT][@VERSION]", text)
		}
		if r.Version == 0 {
			var newest version
			if err := c.get(ctx, versionPath(r.Subject, latest), &newest); err != nil {
				return nil, fmt.Errorf("--reference %s: %w", text, err)
			}
			r.Version = newest.Version
		}
		v.References = append(v.References, r)
	}
	return v, nil
}

func (c *input) readText(name string) ([]byte, error) {
	if name == "-" {
		return charset.Read("standard input", c.In)
	}
	return charset.ReadFile(name)
}

// isAvro recognizes an Avro schema in a .json file by a type that JSON Schema does not have.
func isAvro(text string) bool {
	var schema struct{ Type string }
	return json.Unmarshal([]byte(text), &schema) == nil && slices.Contains([]string{"record", "enum", "fixed"}, schema.Type)
}

// isRequestBody recognizes the form in which Confluent's API takes a schema. As a JSON Schema, it would allow any value.
func isRequestBody(text string) bool {
	var body struct {
		Schema string
		Type   any
	}
	return json.Unmarshal([]byte(text), &body) == nil && body.Schema != "" && body.Type == nil
}

// parseReference splits from the right, because a name in JSON Schema may be any URL. The version 0 is the latest.
func parseReference(text string) (r reference) {
	if i := strings.LastIndexByte(text, '@'); i >= 0 && (isNumber(text[i+1:]) || text[i+1:] == latest) {
		r.Version, _ = strconv.Atoi(text[i+1:]) // It returns 0 for a word.
		text = text[:i]
	}
	r.Name, r.Subject = text, text
	if i := strings.LastIndexByte(text, '='); i >= 0 {
		r.Name, r.Subject = text[:i], text[i+1:]
	}
	return r
}
