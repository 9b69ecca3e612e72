package httpserver

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestOriginAndHost(t *testing.T) {
	const local, remote, login = "loopback", "other address", "loopback with a login"
	for _, test := range []struct{ listener, method, host, header, want string }{
		{local, "POST", "127.0.0.1:80", "", "200"},
		{local, "POST", "[::1]:80", "Origin: http://[::1]:80", "200"},
		{local, "GET", "LOCALHOST.:80", "", "200"},
		{local, "GET", "app.localhost", "", "200"},
		{local, "GET", "localhost.localdomain:80", "", "200"},
		{local, "GET", "ip6-localhost", "", "200"},
		{local, "GET", machineName() + ":80", "", "200"},
		{local, "GET", machineName() + ".other.example", "", "403"},
		{local, "GET", "laptop:80", "", "200"},
		{local, "GET", "Proxy.Example:8443", "", "200"},
		{local, "GET", "other.example", "", "403"},
		{local, "GET", "localhost.other.example", "", "403"},
		{local, "GET", "127.0.0.1.other.example", "", "403"},
		{local, "POST", "other.example", "Origin: http://other.example", "403"},
		{remote, "GET", "other.example", "", "200"},
		{login, "GET", "other.example", "", "200"},

		{local, "POST", "localhost", "Origin: https://proxy.example", "200"},
		{local, "POST", "localhost", "Origin: https://secure.example", "200"},
		{local, "POST", "localhost", "Origin: http://localhost:3000", "200"},
		{local, "POST", "localhost", "Origin: http://localhost:3001", "403"},
		{local, "POST", "localhost", "Origin: http://laptop:3000", "403"},
		{local, "POST", "localhost", "Origin: null", "403"},
		{local, "GET", "localhost", "origin: https://other.example", "403"},
		{remote, "POST", "server", "Origin: https://other.example", "403"},
		{login, "POST", "localhost", "Origin: https://other.example", "403"},
		{remote, "POST", "server", "Sec-Fetch-Site: cross-site", "403"},
		{local, "POST", "localhost", "Origin: https://other.example\r\nSec-Fetch-Site: same-origin", "200"},
		{local, "POST", "localhost", "Origin: https://other.example\r\nSec-Fetch-Site: same-site", "403"},
		{local, "POST", "other.example", "Origin: https://other.example\r\nSec-Fetch-Site: same-origin", "403"},
		{remote, "GET", "server", "Sec-Fetch-Site: cross-site", "200"},
	} {
		bubble.Test(t, func(t *testing.T) {
			s := New(config())
			s.Handle(Route{Method: test.method, Path: "/", Handler: text("served")})
			s.SetHosts(Hosts{
				Address: "laptop:80", Allowed: []string{"proxy.example", "secure.example:443", "localhost:3000"}, LoginRequired: test.listener == login,
			})
			serve(t, s, func(t *testing.T, pipes *network.Pipes) {
				s.loopback = test.listener != remote
				head := strings.TrimSpace(test.method + " / HTTP/1.1\r\nConnection: close\r\nContent-Length: 0\r\nHost: " + test.host + "\r\n" + test.header)
				if got := exchange(t, pipes, head+"\r\n\r\n"); !strings.HasPrefix(got, "HTTP/1.1 "+test.want) || strings.HasSuffix(got, "served") != (test.want == "200") {
					t.Errorf("%+v: %s", test, got)
				}
			})
		})
	}
}

func TestCheckAllowedHosts(t *testing.T) {
	for host, valid := range map[string]bool{
		"shop.example.com": true, "host_1:3000": true, "[::1]:3000": true, "": false, "*": false, "https://shop.example.com": false, "a b": false, "a/b": false,
	} {
		if err := CheckAllowedHosts([]string{host}); (err == nil) != valid {
			t.Errorf("%q: %v", host, err)
		}
	}
}
