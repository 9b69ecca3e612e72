package httpapi_test

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestIgnoredBodiesDoNotHoldUpUploads(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		admin := who{certificate: true}
		n.request(admin, "POST", "/v1/topics", `{"name":"t","partitions":1}`)
		n.addUser("nobody", "secret")
		login, text := base64.StdEncoding.EncodeToString([]byte("nobody:secret")), strings.Repeat("x", 10_000)
		config := n.tls.Clone()
		config.ServerName, config.GetClientCertificate = "n1", nil
		for route, framing := range map[string]string{
			"GET /health/live":        "Content-Length: 4194304\r\n",
			"DELETE /console/session": "Transfer-Encoding: chunked\r\n\r\nfffff",
			"POST /console/session":   "Authorization: Basic " + login + "\r\nContent-Length: 4194304\r\n",
		} {
			for range 16 { // Together they announce the whole budget.
				conn, err := n.dial(n.t.Context(), "tcp", "n1:9644")
				if err != nil {
					n.t.Fatal(err)
				}
				n.t.Cleanup(func() { conn.Close() })
				if _, err := fmt.Fprintf(tls.Client(conn, config), "%s HTTP/1.1\r\nHost: n1\r\n%s\r\n%s", route, framing, text); err != nil {
					n.t.Fatal(err)
				}
				synctest.Wait()
			}
			start := time.Now()
			if status, _, _ := n.request(admin, "POST", "/v1/topics/t/records", text); status != 201 || time.Since(start) > 5*time.Second {
				n.t.Errorf("beside %s, an upload got %d after %s", route, status, time.Since(start))
			}
		}
	})
}
