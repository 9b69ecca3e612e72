package shop_test

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/web"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, config client.Config) *client.Client {
	t.Helper()
	log, err := client.New(config)
	succeed(t, err)
	t.Cleanup(log.Close)
	return log
}

func wantResponse(t *testing.T, caller *web.Client, call web.Call, status int, text string) (token string) {
	t.Helper()
	response, err := caller.Do(t.Context(), call)
	if response.Status != status || !strings.Contains(string(response.Body), text) {
		t.Errorf("%.60s %v: %d %s (%v), want %d with %q", call.Path, call.Headers, response.Status, response.Body, err, status, text)
	}
	return response.Headers["Consistency-Token"]
}
