package evolution

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

// The library's time grows with the square of the number of subschemas, and with the lengths of their paths and ids.
const (
	maxSubschemas = 10_000
	maxPathBytes  = 2 << 20 // of all subschemas together
	maxAddresses  = 2000    // ids and different targets of a $ref
)

// sourceScheme starts the addresses under which the library knows the sources.
const sourceScheme = "source:///"

type jsonModel struct {
	root   *node
	digest [32]byte // of all sources
}

func (s *schema) parseJSONSchema(sources []schemas.Source) (canonical []byte, err error) {
	l, digest := jsonLinker{sources: sources, documents: make([]any, len(sources)), addresses: map[string]bool{}}, sha256.New()
	var decoder jsonDecoder
	for i, source := range sources {
		if l.documents[i], err = decoder.decode(source.Text); err != nil {
			return nil, inSource(sources, i, err)
		}
		l.documents[i] = mapNumbers(l.documents[i], spellExactly)
		if canonical, err = json.Marshal(l.documents[i]); err != nil {
			return nil, err
		}
		s.words = propertiesOf(l.documents[i])
		if err := l.prepare(l.documents[i], i, l.targets(i), 0); err != nil {
			return nil, err
		}
		var flaw error
		l.documents[i], flaw = mendSource(l.documents[i], canonical)
		s.flaw = func() error { return flaw } // Only that of the last source counts.
		fmt.Fprintf(digest, "%q %d %s", source.Name, source.References, canonical)
	}
	// Generators such as pydantic name no draft, so the newest one that fits applies.
	var compiled *jsonschema.Schema
	for _, draft := range []*jsonschema.Draft{jsonschema.Draft2020, jsonschema.Draft7, jsonschema.Draft4} {
		var problem error
		if compiled, problem = l.compile(draft); problem == nil {
			s.model = jsonModel{converter{}.convert(compiled), [32]byte(digest.Sum(nil))}
			return canonical, nil
		}
		if err == nil {
			err = l.explain(problem)
		}
		if !l.lacksDraft || !errors.As(problem, new(*jsonschema.SchemaValidationError)) {
			break
		}
	}
	return nil, err
}

// propertiesOf returns the names of the properties at the top level of a schema.
func propertiesOf(document any) []string {
	object, _ := document.(map[string]any)
	properties, _ := object["properties"].(map[string]any)
	return slices.Collect(maps.Keys(properties))
}

// A jsonLinker prepares the sources of a JSON schema for the library.
type jsonLinker struct {
	sources                    []schemas.Source
	documents                  []any
	lacksDraft                 bool            // in any source
	addresses                  map[string]bool // the targets of a $ref, each after the index of its source
	subschemas, pathBytes, ids int
}

func idOf(document any) string {
	object, _ := document.(map[string]any)
	id, ok := object["$id"].(string)
	if !ok {
		id, _ = object["id"].(string)
	}
	return strings.TrimSuffix(id, "#")
}

// targets returns the function that finds the source for an address in a $ref. An address may be a source's name
// or id. A source's own references take precedence, because others may have another version under the same name.
func (l *jsonLinker) targets(source int) func(address string) (int, bool) {
	base, err := url.Parse(idOf(l.documents[source]))
	resolve := func(address string) string {
		if parsed, problem := url.Parse(address); err == nil && problem == nil {
			return base.ResolveReference(parsed).String()
		}
		return address
	}
	known := map[string]int{}
	learn := func(i int) {
		for _, address := range []string{idOf(l.documents[i]), l.sources[i].Name} {
			if address, _, _ = strings.Cut(address, "#"); address != "" {
				known[resolve(address)] = i
			}
		}
	}
	for i := range source {
		learn(i)
	}
	delete(known, resolve(""))
	for _, i := range l.sources[source].References {
		learn(i)
	}
	return func(address string) (int, bool) {
		i, ok := known[resolve(address)]
		return i, ok && address != ""
	}
}

var knownDraft = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]/|draft/2019-09/|draft/2020-12/)schema#?$`)

// The library keeps these numbers in an int, which would wrap around. No value is as large as maxSize.
var sizeKeyword = regexp.MustCompile(`^m(in|ax)(Length|Items|Properties|Contains)$`)

const maxSize = 1 << 53

// prepare checks the limits, and points each $ref to its source.
func (l *jsonLinker) prepare(tree any, source int, target func(string) (int, bool), pathBytes int) error {
	object, isObject := tree.(map[string]any)
	if _, isBool := tree.(bool); isObject || isBool {
		l.subschemas, l.pathBytes = l.subschemas+1, l.pathBytes+pathBytes
	}
	id := idOf(tree)
	if id != "" {
		l.ids++
	}
	switch {
	case l.subschemas > maxSubschemas:
		return formats.LimitError(fmt.Sprintf("it has more than %d objects and booleans", maxSubschemas))
	case l.pathBytes > maxPathBytes:
		return formats.LimitError(fmt.Sprintf("the paths of its objects have more than %d MiB together", maxPathBytes>>20))
	case l.ids+len(l.addresses) > maxAddresses || len(id) > maxNameBytes:
		return formats.LimitError(fmt.Sprintf("it has more than %d ids and targets of a $ref, or an id of more than %d bytes", maxAddresses, maxNameBytes))
	}
	if draft, isText := object["$schema"].(string); (isText || pathBytes == 0) && !knownDraft.MatchString(draft) {
		delete(object, "$schema")
		l.lacksDraft = true
	}
	if reference, ok := object["$ref"].(string); ok {
		l.addresses[fmt.Sprint(source, " ", reference)] = true
		address, fragment, _ := strings.Cut(reference, "#")
		if i, ok := target(address); ok {
			object["$ref"] = fmt.Sprint(sourceScheme, i, "#", findDefinition(l.documents[i], fragment))
		} else if address == "" {
			object["$ref"] = "#" + findDefinition(l.documents[source], fragment)
		}
	}
	// OpenAPI's discriminator, which pydantic writes, names a property that every value has.
	discriminator, _ := object["discriminator"].(map[string]any)
	if name, ok := discriminator["propertyName"].(string); ok && object["oneOf"] != nil && object["required"] == nil {
		object["required"] = []any{name}
	}
	for key, child := range object {
		if number, ok := child.(json.Number); ok && sizeKeyword.MatchString(key) {
			if size, _ := number.Float64(); size > maxSize {
				object[key] = json.Number(strconv.Itoa(maxSize))
			}
		}
		if err := l.prepare(child, source, target, pathBytes+1+len(key)); err != nil {
			return err
		}
	}
	items, _ := tree.([]any)
	for _, item := range items {
		if err := l.prepare(item, source, target, pathBytes+2); err != nil {
			return err
		}
	}
	return nil
}

// findDefinition corrects a pointer into $defs whose target is in definitions, as Confluent's registry does.
func findDefinition(document any, pointer string) string {
	object, _ := document.(map[string]any)
	defs, _ := object["$defs"].(map[string]any)
	definitions, _ := object["definitions"].(map[string]any)
	rest, ok := strings.CutPrefix(pointer, "/$defs/")
	if name, _, _ := strings.Cut(rest, "/"); ok && defs[name] == nil && definitions[name] != nil {
		return "/definitions/" + rest
	}
	return pointer
}

// A writtenPattern is a regular expression that is not compiled, since Go lacks some of JavaScript's syntax.
type writtenPattern string

func (p writtenPattern) String() string { return string(p) }

// MatchString is never called, because the library validates no data here.
func (writtenPattern) MatchString(string) bool { return false }

func (l *jsonLinker) compile(draft *jsonschema.Draft) (*jsonschema.Schema, error) {
	compiler := jsonschema.NewCompiler()
	compiler.UseLoader(jsonschema.SchemeURLLoader{}) // The default loader reads files. This one knows no scheme.
	compiler.UseRegexpEngine(func(text string) (jsonschema.Regexp, error) { return writtenPattern(text), nil })
	compiler.DefaultDraft(draft)
	compiler.AssertFormat()
	for i, document := range l.documents {
		if err := compiler.AddResource(sourceScheme+strconv.Itoa(i), document); err != nil {
			return nil, err
		}
	}
	return compiler.Compile(sourceScheme + strconv.Itoa(len(l.documents)-1))
}

var sourceAddress = regexp.MustCompile(sourceScheme + `(\d+\b)?`)

// explain turns an error of the library into one line, with the names of the sources.
func (l *jsonLinker) explain(err error) error {
	text := err.Error()
	if missing, ok := errors.AsType[*jsonschema.LoadURLError](err); ok {
		text = fmt.Sprintf("no reference is named %q; register that schema, and add it to the references", missing.URL)
	} else if invalid, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		cause, ok := errors.AsType[*jsonschema.ValidationError](invalid.Err)
		for ok && len(cause.Causes) > 0 {
			cause = slices.MaxFunc(cause.Causes, func(a, b *jsonschema.ValidationError) int { return len(a.InstanceLocation) - len(b.InstanceLocation) })
		}
		text = strings.TrimPrefix(fmt.Sprint(strings.TrimSuffix(invalid.URL, "#"), " ", cause), fmt.Sprint(sourceScheme, len(l.sources)-1, " "))
	}
	text = sourceAddress.ReplaceAllStringFunc(text, func(address string) string {
		if i, err := strconv.Atoi(address[len(sourceScheme):]); err == nil && i < len(l.sources)-1 {
			return l.sources[i].Name
		}
		return ""
	})
	return fmt.Errorf("%.1000s", text)
}
