package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestCommandsPrintEachPage has a node reject the second request, by when the first page must be printed.
func TestCommandsPrintEachPage(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case query.Get("from") == "0":
			w.Header().Set("Stream-Version", "9")
			w.Header().Set("Link", "<"+r.URL.Path+`?from=5>; rel="next"`)
			fmt.Fprint(w, `[{"specversion":"1.0","id":"1","source":"/s","type":"first-page","sequence":"0","offset":"0"}]`)
		case strings.HasSuffix(r.URL.Path, "/streams") && query.Get("after") == "":
			fmt.Fprint(w, `{"streams":[{"key":"first-page","version":0}],"next":"more"}`)
		case query.Get("offset") == "0":
			fmt.Fprint(w, `{"messages":[{"partition":0,"offset":0,"state":"first-page"}]}`)
		default:
			http.Error(w, "second page", http.StatusBadRequest)
		}
	}))
	defer node.Close()
	s := newShell(t)
	s.env["STELA_HTTP"] = node.Listener.Addr().String()
	for _, line := range []string{"stream read t k", "stream read t k --type first-page", "stream list t", "queue peek q --topic t"} {
		for _, format := range []string{"table", "json", "yaml"} {
			s.expect(1, "", line+" -o "+format, "first-page", "400")
		}
	}
}
