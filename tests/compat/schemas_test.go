package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

const registryPath = "/schema-registry"

// TestOldRegistryDuringAnUpgrade replaces the nodes of the old release's directories one by one. All nodes serve the
// same schemas throughout, and a lookup finds each one's id.
func TestOldRegistryDuringAnUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make ci`")
	}
	n := newNodes(t, 3)
	unpack(t, "testdata/"+oldRelease+"-nodes3.tar.gz", n.Dir)
	n.startAll(testprogram.Previous(t))
	want := n.describeSchemas()
	var versions []json.RawMessage
	listed := n.askRegistry(http.MethodGet, "/schemas", "")
	must(t, "list the schemas", json.Unmarshal([]byte(listed), &versions))
	for upgraded := 1; upgraded <= n.Size; upgraded++ {
		n.Stop(upgraded)
		n.startAll(built)
		if got := n.describeSchemas(); !slices.Equal(got, want) {
			t.Errorf("with %d new nodes: %q, want %q", upgraded, got, want)
		}
		for node := 1; node <= n.Size; node++ {
			n.Eventually(fmt.Sprint("the schemas of node ", node), func(context.Context) error {
				got, err := get(n.HTTP(node) + registryPath + "/schemas")
				if err == nil && strings.TrimSpace(string(got)) != listed {
					err = fmt.Errorf("got %s, want %s", got, listed)
				}
				return err
			})
		}
		for _, version := range versions {
			var stored, found struct {
				Subject string
				ID      int
			}
			must(t, "decode a version", json.Unmarshal(version, &stored))
			must(t, "look it up", json.Unmarshal([]byte(n.askRegistry(http.MethodPost, "/subjects/"+stored.Subject, string(version))), &found))
			if found != stored {
				t.Errorf("with %d new nodes, %s has the id %d", upgraded, version, found.ID)
			}
		}
	}
}

// fillSchemas turns the registry on and leaves schemas of each type, a reference, a level and a deleted version.
func (n *nodes) fillSchemas() {
	n.t.Helper()
	n.runHere(filepath.Dir(n.Program), "cluster", "config", "set", "schema.registry.enable=true")
	const id = `{"name":"id","type":"long"}`
	record := func(name, fields string) string {
		return fmt.Sprintf(`"schema":%q`, `{"type":"record","name":"`+name+`","fields":[`+fields+`]}`)
	}
	for _, step := range [][3]string{
		{http.MethodPost, "/subjects/order-value/versions", record("Order", id)},
		{http.MethodPost, "/subjects/order-value/versions", record("Order", id+`,{"name":"note","type":"string","default":""}`)},
		{http.MethodPost, "/subjects/order-value/versions", record("Order", id+`,{"name":"rush","type":"boolean","default":false}`)},
		{http.MethodDelete, "/subjects/order-value/versions/2", ""},
		{http.MethodPut, "/config/order-value", `"compatibility":"FULL_TRANSITIVE"`},
		{http.MethodPost, "/subjects/invoice-value/versions", record("Invoice", `{"name":"order","type":"Order"}`) + `,"references":[{"name":"Order","subject":"order-value","version":1}]`},
		{http.MethodPost, "/subjects/parcel-value/versions", `"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message Parcel { int32 grams = 1; }"`},
		{http.MethodPost, "/subjects/mail-value/versions", `"schemaType":"JSON","schema":"{\"type\":\"string\"}"`},
	} {
		n.askRegistry(step[0], step[1], "{"+step[2]+"}")
	}
}

// describeSchemas returns what the registry serves of fillSchemas.
func (n *nodes) describeSchemas() []string {
	n.t.Helper()
	lines := []string{
		"schema versions " + n.askRegistry(http.MethodGet, "/subjects/order-value/versions", ""),
		"schema level " + n.askRegistry(http.MethodGet, "/config/order-value", ""),
	}
	var schemas []struct {
		Subject, Schema string
		Version, ID     int
		References      json.RawMessage
	}
	must(n.t, "list the schemas", json.Unmarshal([]byte(n.askRegistry(http.MethodGet, "/schemas?deleted=true", "")), &schemas))
	for _, s := range schemas {
		lines = append(lines, fmt.Sprintf("schema %d is version %d of %s: %q %s", s.ID, s.Version, s.Subject, s.Schema, string(s.References)))
	}
	return lines
}

// askRegistry repeats a request until it succeeds, and returns the body of the response.
func (n *nodes) askRegistry(method, path, body string) (response string) {
	n.t.Helper()
	n.Eventually(method+" "+path, func(ctx context.Context) error {
		got, err := n.ask(ctx, method, registryPath+path, body)
		var ok bool
		if response, ok = strings.CutPrefix(got, "200 OK "); err == nil && !ok {
			err = fmt.Errorf("got %s", got)
		}
		return err
	})
	return strings.TrimSpace(response)
}
