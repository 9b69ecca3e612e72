package httpapi_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/api/httpapi"
)

// These tests need no browser. Those of the pages are in tests/browser.

func TestConsolePages(t *testing.T) {
	withNode(t, func(n *node) {
		for _, target := range []string{"/", "/console", "/console/", "/console/topic?name=x", "/console/assets/main.js", "/console/assets/base.css"} {
			status, header, _ := n.request("GET", target, "")
			if policy := header.Get("Content-Security-Policy"); status != 200 || !strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
				t.Errorf("%s: %d with policy %q", target, status, policy)
			}
			if status, _, _ := n.request("GET", target, "", "If-None-Match", header.Get("ETag")); status != 304 {
				t.Errorf("%s again: %d", target, status)
			}
		}
		for _, target := range []string{"/console/assets/nonesuch.js", "/console/assets/..%2Fconsole.go", "/console/assets/types.d.ts"} {
			if status, _, _ := n.request("GET", target, ""); status != 404 {
				t.Errorf("%s: %d", target, status)
			}
		}
		if status, _, _ := n.request("POST", "/console/v1/topics", `{"name":"forged"}`, "Origin", "https://example.org"); status != 403 {
			t.Errorf("a request from another origin: %d", status)
		}
	})
}

func (n *securedNode) logIn(as who) []string {
	n.t.Helper()
	status, header, text := n.request(as, "POST", "/console/session", "")
	cookie, _, _ := strings.Cut(header.Get("Set-Cookie"), ";")
	if status != 200 || cookie == "" {
		n.t.Fatalf("log in: %d %s", status, text)
	}
	return []string{"Cookie", cookie}
}

func TestConsoleSession(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("alice", "secret")
		alice := who{user: "alice", password: "secret"}
		expect := func(situation string, want int, target string, session []string) {
			t.Helper()
			status, header, text := n.request(who{}, "GET", target, "", session...)
			// The header would make the browser ask for a password itself.
			if status != want || strings.HasPrefix(target, "/console") && header.Get("WWW-Authenticate") != "" {
				t.Errorf("%s: %s: %d %v %s, wanted %d", situation, target, status, header, text, want)
			}
		}
		if status, header, _ := n.request(who{user: "alice", password: "guess"}, "POST", "/console/session", ""); status != 401 || header.Get("Set-Cookie") != "" {
			t.Errorf("a wrong password: %d %v", status, header)
		}
		const self, health = "/console/v1/access/self", "/console/v1/cluster/health"
		session := n.logIn(alice)
		expect("without a session", 401, self, nil)
		expect("with one", 200, self, session)
		expect("outside of the console", 401, "/v1/access/self", session)
		expect("without permission", 403, health, session)
		n.allow(acl("alice", "", kadm.OpDescribe))
		expect("with permission", 200, health, session)

		n.request(who{}, "DELETE", "/console/session", "", session...)
		expect("after the logout", 401, self, session)
		session = n.logIn(alice)
		n.addUser("alice", "changed")
		expect("after a change of the password", 401, self, session)
		n.addUser("alice", "secret")
		expect("after the old password is set again", 401, self, session)

		session = n.logIn(alice)
		for range 32 {
			time.Sleep(time.Millisecond)
			n.logIn(alice)
		}
		expect("after too many other logins", 401, self, session)
	})
}

func TestReadOnlyConsoleRejectsEveryChange(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		for _, route := range httpapi.Routes() {
			method, path, _ := strings.Cut(route, " ")
			if method == "GET" {
				continue
			}
			status, _, text := n.request(who{certificate: true}, method, "/console"+strings.NewReplacer("{", "~", "}", "").Replace(path), "{}")
			if status != 403 || !strings.Contains(text, "read-only") {
				t.Errorf("%s: %d %s", route, status, text)
			}
		}
	}, func(c *server.Config) { c.Console = server.ConsoleReadOnly })
}

func TestConsoleServesNoBackup(t *testing.T) {
	for _, mode := range []server.Console{server.ConsoleOn, server.ConsoleReadOnly} {
		withSecuredNode(t, func(n *securedNode) {
			for target, want := range map[string]int{"/console/v1/backup": 404, "/console/v1/cluster/nodes": 200} {
				if status, _, text := n.request(who{certificate: true}, "GET", target, ""); status != want {
					t.Errorf("%s with --console=%s: %d %.200q, wanted %d", target, mode, status, text, want)
				}
			}
		}, func(c *server.Config) { c.Console = mode })
	}
}
