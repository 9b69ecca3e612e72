package client_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stela-db/stela/client"
)

// A link has the proxy's path only if the proxy tells the node about it.
func TestPagesBelowProxyPath(t *testing.T) {
	for _, prefix := range []string{"", "/stela"} {
		const path = "/v1/topics/t/streams/a"
		routes := http.NewServeMux()
		routes.HandleFunc("/stela"+path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Stream-Version", "1")
			version := 1
			if r.FormValue("from") == "0" {
				version = 0
				w.Header().Set("Link", "<"+prefix+path+`?from=1>; rel="next"`)
			}
			fmt.Fprintf(w, `[{"specversion":"1.0","id":"e","type":"t","source":"/s","sequence":"%d","offset":"%[1]d"}]`, version)
		})
		proxy := httptest.NewServer(routes)
		t.Cleanup(proxy.Close)
		config := client.Config{HTTP: []string{proxy.URL + "/stela/"}}
		c, err := client.New(config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		if events, _, err := c.Stream("t", "a").Read(t.Context(), client.ReadRequest{}); err != nil || len(events) != 2 {
			t.Errorf("links below %q: %d events, %v", prefix, len(events), err)
		}
		if config.Security.TLS = (&tls.Config{MinVersion: tls.VersionTLS13}); config.Validate() == nil {
			t.Error("a plaintext URL was accepted beside certificates")
		}
	}
}
