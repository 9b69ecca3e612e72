package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

// fakeNode serves one path, and returns its address.
func fakeNode(t *testing.T, path string, body func() string) string {
	mux := http.NewServeMux()
	mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body()) })
	node := httptest.NewServer(mux)
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

func healthDocument(state string, leader int, inSync string) string {
	return fmt.Sprintf(`{"status": "degraded", "summary": "Something.", "shards": [{"shard": 0, "leader": %d, "inSync": [%s]}],
		"nodes": [{"node": 1, "state": "ready", "role": "draining"}, {"node": 2, "state": %q}]}`, leader, inSync, state)
}

func TestHealthVerdict(t *testing.T) {
	s := newShell(t)
	for _, test := range []struct {
		body, want string
		status     int
	}{
		{healthDocument("ready", 1, "1,2"), "1 ready draining", 0},
		{healthDocument("ready", 2, "1,2"), "safe true status degraded", 0},
		{healthDocument("ready", 1, "1"), "node 2 is not in sync in shard 0", 1},
		{healthDocument("ready", -1, "1,2"), "shard 0 has no leader", 1},
		{healthDocument("not-ready", 1, "1,2"), "node 2 is not-ready", 1},
		{healthDocument("unheard-of", 1, "1,2"), "do not stop another node", 1},
		{strings.Replace(healthDocument("ready", 1, "1,2"), `"role": "draining"`, `"warnings": ["has no tier", "has no time"]`, 1), "1/1 - - has no tier; has no time", 0},
		{strings.Replace(healthDocument("ready", 1, "1,2"), `"role": "draining"`, `"roundTripSeconds": 0.0604, "lagSeconds": 45.04`, 1), "1/1 60ms 45s -", 0},
		{"{}", "not formed", 1},
		{"{}", "feature level unknown", 1},
		{"<html>", "HTTP address of a node", 1},
	} {
		s.expect(test.status, "", "cluster health --http "+fakeNode(t, "/v1/cluster/health", func() string { return test.body }), test.want)
	}
}

func TestHealthWaits(t *testing.T) {
	var asked atomic.Int32
	node := fakeNode(t, "/v1/cluster/health", func() string {
		if asked.Add(1) < 3 {
			return healthDocument("ready", 1, "1")
		}
		return healthDocument("ready", 1, "1,2")
	})
	s := newShell(t)
	s.expect(0, "", "cluster health --wait --http "+node, "safe true")
	if asked.Load() != 3 {
		t.Errorf("the command asked %d times, want 3", asked.Load())
	}
	alone := fakeNode(t, "/v1/cluster", func() string { return "{}" })
	s.expect(1, "", "cluster health --http "+alone, "404")
	s.expect(1, "", "cluster health --wait --timeout 300ms --http "+alone, "still not safe after 300ms")
	s.expect(2, "", "cluster health -b "+alone, "add --http")
}

// silentNode accepts requests and never responds, like a frozen node. It calls gaveUp when a client stops waiting.
func silentNode(t *testing.T, gaveUp func()) string {
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
		gaveUp()
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

func TestHealthDoesNotWaitForSilentNodes(t *testing.T) {
	t.Parallel()
	var gaveUp, askedLate atomic.Bool
	silent := silentNode(t, func() { gaveUp.Store(true) })
	survivor := fakeNode(t, "/v1/cluster/health", func() string {
		askedLate.Store(gaveUp.Load())
		return healthDocument("unreachable", -1, "1")
	})
	newShell(t).expect(1, "", "cluster health --http "+silent+","+survivor, "node 2 is unreachable")
	if askedLate.Load() {
		t.Error("the command asked the second node only after it had given up on the first")
	}
}

func TestHealthExplainsALoginWithoutMajority(t *testing.T) {
	t.Parallel()
	survivor := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"type": "urn:stela:problem:stale-access-rules", "title": "the node cannot check access"}`, http.StatusServiceUnavailable)
	}))
	t.Cleanup(survivor.Close)
	nodes := silentNode(t, func() {}) + "," + survivor.Listener.Addr().String()
	newShell(t).expect(1, "", "cluster health --http "+nodes, "the node cannot check access", "use the administrator's certificate")
}

func TestHealthThroughARestart(t *testing.T) {
	c := testcluster.Embedded(t, 3)
	s := shellAt(t, c)
	s.expect(0, "", "cluster health --wait", "safe true")
	c.Stop(1)
	s.expect(1, "", "cluster health -o json --http "+c.HTTP(1)+","+c.HTTP(2), `"safe": false`, "node 1 is unreachable")
	c.Start(1)
	s.expect(0, "", "cluster health --wait", "safe true")
}
