package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// A document is openapi.yaml, as far as these tests need it.
type document struct {
	root map[string]any
	t    *testing.T
}

// parseContract runs once, because tests check thousands of responses.
var parseContract = sync.OnceValues(func() (root map[string]any, err error) {
	err = yaml.Unmarshal(openAPISpec, &root)
	return root, err
})

func readContract(t *testing.T) *document {
	t.Helper()
	root, err := parseContract()
	if err != nil {
		t.Fatal(err)
	}
	return &document{root, t}
}

// at returns the value at a path of keys, following references, or nil when there is none.
func (d *document) at(from any, keys ...string) any {
	for _, key := range keys {
		object, ok := d.resolve(from).(map[string]any)
		if !ok {
			return nil
		}
		from = object[key]
	}
	return d.resolve(from)
}

func (d *document) resolve(from any) any {
	for {
		object, ok := from.(map[string]any)
		if !ok {
			return from
		}
		reference, ok := object["$ref"].(string)
		if !ok {
			return from
		}
		from = d.root
		for key := range strings.SplitSeq(strings.TrimPrefix(reference, "#/"), "/") {
			object, ok := from.(map[string]any)
			if !ok || object[key] == nil {
				d.t.Fatalf("openapi.yaml: %s leads nowhere", reference)
			}
			from = object[key]
		}
	}
}

// check returns an error when a value does not match a schema.
func (d *document) check(where string, schema, value any) error {
	object, ok := d.resolve(schema).(map[string]any)
	if !ok {
		return fmt.Errorf("%s: no schema", where)
	}
	var errs []error
	for _, part := range asList(object["allOf"]) {
		errs = append(errs, d.check(where, part, value))
	}
	if ways := asList(object["anyOf"]); ways != nil && !slices.ContainsFunc(ways, func(part any) bool { return d.check(where, part, value) == nil }) {
		errs = append(errs, fmt.Errorf("%s: %v fits none", where, value))
	}
	if wanted, ok := object["type"]; ok {
		kinds := asList(wanted)
		if kinds == nil {
			kinds = []any{wanted}
		}
		if !slices.ContainsFunc(kinds, func(kind any) bool { return isKind(kind.(string), value) }) {
			return fmt.Errorf("%s: %v is not a %v", where, value, wanted)
		}
	}
	if wanted, ok := object["const"]; ok && wanted != value {
		errs = append(errs, fmt.Errorf("%s: %v, wanted %v", where, value, wanted))
	}
	if list := asList(object["enum"]); list != nil && !slices.Contains(list, value) {
		errs = append(errs, fmt.Errorf("%s: %v is not one of %v", where, value, list))
	}
	if least, ok := object["minimum"].(int); ok && value.(float64) < float64(least) {
		errs = append(errs, fmt.Errorf("%s: %v is below %d", where, value, least))
	}
	for _, name := range asList(object["required"]) {
		if members, ok := value.(map[string]any); !ok || members[name.(string)] == nil {
			errs = append(errs, fmt.Errorf("%s: no %v", where, name))
		}
	}
	if members, ok := value.(map[string]any); ok {
		for name, member := range members {
			part := d.at(object, "properties", name)
			if part == nil {
				part = object["additionalProperties"]
			}
			if part != nil {
				errs = append(errs, d.check(where+"."+name, part, member))
			}
		}
	}
	if items, ok := object["items"]; ok {
		for i, item := range asList(value) {
			errs = append(errs, d.check(where+"["+strconv.Itoa(i)+"]", items, item))
		}
	}
	return errors.Join(errs...)
}

func asList(value any) []any {
	list, _ := value.([]any)
	return list
}

func isKind(kind string, value any) bool {
	switch value := value.(type) {
	case map[string]any:
		return kind == "object"
	case []any:
		return kind == "array"
	case string:
		return kind == "string"
	case bool:
		return kind == "boolean"
	case float64:
		return kind == "number" || kind == "integer" && value == float64(int64(value))
	}
	return kind == "null"
}

// checkReply checks a response against the specification.
func (d *document) checkReply(path, method string, got reply) {
	d.t.Helper()
	response := d.at(d.root, "paths", path, method, "responses", strconv.Itoa(got.status))
	if response == nil {
		d.t.Errorf("%s %s: status %d is not in the contract", method, path, got.status)
		return
	}
	if got.status == http.StatusNoContent {
		return
	}
	media, _, _ := strings.Cut(got.header.Get("Content-Type"), ";")
	schema := d.at(response, "content", media, "schema")
	if schema == nil {
		d.t.Errorf("%s %s %d: content type %q is not in the contract", method, path, got.status, media)
		return
	}
	if headers, ok := d.at(response, "headers").(map[string]any); ok {
		for name := range headers {
			optional := name == "Link" || d.at(headers, name, "required") == false
			if !optional && got.header.Get(name) == "" && !(name == "ETag" && got.header.Get("Stream-Version") == "-1") {
				d.t.Errorf("%s %s %d: no header %s", method, path, got.status, name)
			}
		}
	}
	if !strings.HasSuffix(media, "json") {
		return
	}
	var value any
	if err := json.Unmarshal([]byte(got.body), &value); err != nil {
		d.t.Errorf("%s %s: %v", method, path, err)
		return
	}
	if err := d.check("response", schema, value); err != nil {
		d.t.Errorf("%s %s %d: %v", method, path, got.status, err)
	}
}

// The specification has exactly the routes of the server.
func TestContractHasTheRoutes(t *testing.T) {
	d := readContract(t)
	s := withoutBroker(Config{})
	wanted := []string{"HEAD /v1/topics/{topic}/streams/{stream}"}
	for _, route := range s.http.Routes() {
		if route.Handler != nil {
			wanted = append(wanted, route.Method+" "+strings.ReplaceAll(route.Path, "+}", "}"))
		}
	}
	var got []string
	for path, methods := range d.at(d.root, "paths").(map[string]any) {
		for method := range methods.(map[string]any) {
			if method != "parameters" {
				got = append(got, strings.ToUpper(method)+" "+path)
			}
		}
	}
	slices.Sort(wanted)
	slices.Sort(got)
	if !slices.Equal(wanted, got) {
		t.Errorf("the contract has\n%s\nthe table\n%s", strings.Join(got, "\n"), strings.Join(wanted, "\n"))
	}
}

// The specification has exactly the types of problems that the server returns.
func TestContractHasTheProblems(t *testing.T) {
	d := readContract(t)
	var listed []string
	for _, name := range asList(d.at(d.root, "components", "schemas", "Problem", "properties", "type", "enum")) {
		listed = append(listed, strings.TrimPrefix(name.(string), problemPrefix))
	}
	found := map[string]bool{"bad-request": true, "overloaded": true}
	for _, m := range errorMappings() {
		found[m.name] = true
	}
	call := regexp.MustCompile(`newProblem\([^"]*?, "([a-z-]+)"`)
	for _, file := range sourcesOf(t) {
		for _, match := range call.FindAllStringSubmatch(file, -1) {
			found[match[1]] = true
		}
	}
	for name := range found {
		if !slices.Contains(listed, name) {
			t.Errorf("openapi.yaml does not list %s", name)
		}
	}
	for _, name := range listed {
		if !found[name] {
			t.Errorf("openapi.yaml lists %s, which is nowhere answered", name)
		}
	}
}

// All responses of the stream routes match the specification.
func TestResponsesMatchOpenAPI(t *testing.T) {
	d := readContract(t)
	const path = "/v1/topics/{topic}/streams/{stream}"
	withServer(t, Config{}, func(g *testServer) {
		var failure error
		g.broker.append = func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error) {
			return eventstore.AppendResult{FirstVersion: 1, LastVersion: 2}, failure
		}
		post := func(header ...string) reply {
			return g.request("POST", streamPath, oneEvent, append(header, "Content-Type", contentBatch)...)
		}
		d.checkReply(path, "post", post())
		d.checkReply(path, "post", post("Expected-Version", "x"))
		d.checkReply(path, "post", g.request("POST", streamPath, oneEvent, "Content-Type", "text/plain"))
		unseen := []broker.StreamEvent{{Version: 5, Value: []byte(`{"a":1}`)}, {Version: 6}}
		for _, err := range []error{
			apierr.ErrTimedOut, apierr.ErrNotLeader, apierr.ErrUnknownTopicOrPartition, apierr.ErrNotEventStore,
			apierr.ErrMessageTooLarge, apierr.ErrInvalidRecord,
			&broker.ConflictError{Expected: broker.ExpectNone, Actual: 6, Unseen: unseen},
			&broker.ConflictError{Expected: 3, Actual: -1},
		} {
			failure = err
			got := post()
			if errors.Is(err, apierr.ErrNotEventStore) {
				got.header.Set("Stream-Version", "-1") // not required when there is no stream
			}
			d.checkReply(path, "post", got)
		}
		failure = &broker.ConflictError{Expected: 3, Actual: 5}
		d.checkReply(path, "post", post("If-Match", `"3"`))

		for _, stream := range []int64{0, 3} {
			g.broker.read = fakeStream(stream, 100, 10)
			d.checkReply(path, "get", g.request("GET", streamPath, ""))
		}
		d.checkReply(path, "get", g.request("GET", streamPath+"?from=x", ""))
		d.checkReply(path, "get", g.request("GET", streamPath+"?limit=1", "", "Accept", "text/event-stream"))
		g.broker.read = func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error) {
			return eventstore.Slice{}, apierr.ErrLeaderNotAvailable
		}
		d.checkReply(path, "get", g.request("GET", streamPath, ""))
		for _, target := range []string{"/health/live", "/health/ready", "/metrics", "/openapi.yaml"} {
			d.checkReply(target, "get", g.request("GET", target, ""))
		}
		g.broker.ready = func() error { return errors.New("no leader") }
		d.checkReply("/health/ready", "get", g.request("GET", "/health/ready", ""))
	})
}

// The specification avoids what breaks generated clients. `make openapi` runs such clients.
func TestContractSuitsGenerators(t *testing.T) {
	d := readContract(t)
	var visit func(where string, value any)
	visit = func(where string, value any) {
		for _, item := range asList(value) {
			visit(where, item)
		}
		object, _ := value.(map[string]any)
		for name, member := range object {
			visit(where+"/"+name, member)
		}
		bodies, _ := d.at(object, "requestBody", "content").(map[string]any)
		switch {
		case slices.Contains(append(asList(object["type"]), object["type"]), "array") && object["items"] == nil:
			t.Errorf("%s: Python omits operations with an array without items", where)
		case object["properties"] != nil && d.at(object, "additionalProperties", "type") != nil:
			t.Errorf("%s: TypeScript applies the type of additionalProperties to all properties", where)
		case bodies[contentJSON] != nil && bodies[contentBatch] != nil:
			t.Errorf("%s: Python cannot choose between JSON types", where)
		}
	}
	visit("#", d.root)
}
