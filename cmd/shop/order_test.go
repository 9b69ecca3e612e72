package main

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Waiting for an order succeeds only if it reaches the requested status.
func TestWaiting(t *testing.T) {
	status := ""
	starting := false // the next request finds that a service is not ready
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusAccepted)
			fmt.Fprint(w, `{"orderId":"9827","status":"SUBMITTED"}`)
			return
		}
		if r.URL.Query().Get("until") != "" && r.URL.Query().Get("wait") != "30" {
			t.Errorf("requested %s", r.URL)
		}
		if starting {
			starting = false
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, `{"orderId":"9827","status":%q}`, status)
	}))
	defer gateway.Close()
	for _, c := range []struct {
		status, line string
		exit         int
		text         string
	}{
		{"SHIPPED", "submit --sku A --wait", 0, ""},
		{"DECLINED", "submit --sku A --wait", 0, ""},
		{"PAID", "submit --sku A --wait", 1, "order 9827 is PAID after 30s; continue to wait with 'shop get 9827"},
		{"PAID", "get 9827 --until SHIPPED --wait 30s", 1, "continue to wait with"},
		{"PAID", "get 9827 --until PAID --wait 30s", 0, ""},
		{"PAID", "get 9827", 0, ""},
		{"PAID", "get 9827 --until SHIPPED --wait 31s", 2, "use at most 30s"},
	} {
		status, starting = c.status, strings.Contains(c.line, "--wait")
		var out, problem bytes.Buffer
		args := append(strings.Fields(c.line), "--gateway", strings.TrimPrefix(gateway.URL, "http://"))
		exit := run(t.Context(), terminal{Out: &out, Err: &problem, Getenv: func(string) (string, bool) { return "", false }}, args)
		if exit != c.exit || !strings.Contains(problem.String(), c.text) || (exit != 2 && !strings.Contains(out.String(), c.status)) {
			t.Errorf("%s of an order that is %s: status %d, %q", c.line, c.status, exit, problem.String())
		}
	}
}

// A plain repetition of the command would place a second order.
func TestSubmitNamesItsKeyIfTheOutcomeIsUnknown(t *testing.T) {
	for kind, want := range map[string]bool{"outcome-unknown": true, "no response": true, "not-stored": false} {
		keys := make(chan string, 10)
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			keys <- r.Header.Get("Idempotency-Key")
			if kind == "no response" {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintf(w, `{"type":"urn:stela:problem:%s","detail":"the log is not responding"}`, kind)
		}))
		var out bytes.Buffer
		args := []string{"submit", "--sku", "A", "--gateway", strings.TrimPrefix(gateway.URL, "http://")}
		exit := run(t.Context(), terminal{Out: &out, Err: &out, Getenv: func(string) (string, bool) { return "", false }}, args)
		gateway.Close()
		if exit != 1 || strings.Contains(out.String(), <-keys) != want {
			t.Errorf("%s: status %d, %q", kind, exit, out.String())
		}
	}
}
