package compat

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// checkConsoleBesideOldNode asks the new node 1 for what needs the old node 3. Which requests need it
// depends on the leaders. Each must work, or say that a node has to be upgraded.
func (n *nodes) checkConsoleBesideOldNode() {
	n.t.Helper()
	const upgrade = "runs an older release"
	for request, want := range map[string]string{
		"GET /v1/cluster/health":         `"node":3,"state":"older-release"`, // The summary may be about this machine's disk.
		"GET /v1/groups":                 `"name":"load"`,
		"GET /v1/transactions":           `"transactions":[`,
		"GET /v1/topics/load/records":    `"offset":0`,
		"POST /v1/topics/posted/records": `"offset":`,
	} {
		method, path, _ := strings.Cut(request, " ")
		n.Eventually(request, func(ctx context.Context) error {
			_, _ = n.ask(ctx, http.MethodPost, "/v1/topics", `{"name":"posted"}`) // The request fails without the topic.
			got, err := n.ask(ctx, method, path, "")
			if err == nil && !strings.Contains(got, want) && (!strings.HasPrefix(got, "501") || !strings.Contains(got, upgrade)) {
				return fmt.Errorf("got %.500s", got)
			}
			return err
		})
	}
}

// ask returns the status and the body of a response of node 1.
func (n *nodes) ask(ctx context.Context, method, path, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+n.HTTP(1)+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Close = true
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.Status + " " + string(text), err
}
