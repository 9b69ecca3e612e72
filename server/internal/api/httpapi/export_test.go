package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

// Routes returns the methods and paths that a node serves, as they are in the specification.
func Routes() []string {
	var all []string
	for _, route := range withoutBroker(Config{}).http.Routes() {
		if route.Handler != nil {
			all = append(all, route.Method+" "+strings.ReplaceAll(route.Path, "+}", "}"))
		}
	}
	return all
}

// CheckResponse checks a response against the specification. route is one of Routes.
func CheckResponse(t *testing.T, route string, status int, header http.Header, body string) {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	readContract(t).checkReply(path, strings.ToLower(method), reply{status, header, body})
}

// CheckBody checks the body of a successful GET against the specification.
func CheckBody(t *testing.T, path, body string) {
	t.Helper()
	d := readContract(t)
	var value any
	if err := json.Unmarshal([]byte(body), &value); err != nil {
		t.Fatal(err)
	}
	schema := d.at(d.root, "paths", path, "get", "responses", "200", "content", contentJSON, "schema")
	if err := d.check("response", schema, value); err != nil {
		t.Errorf("GET %s: %v", path, err)
	}
}
