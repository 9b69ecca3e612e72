package localcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/network"
)

const (
	// ReadyEvery is the interval between readiness checks of a starting node.
	ReadyEvery = 25 * time.Millisecond
	// MaxReasonBytes bounds how much of a response is read.
	MaxReasonBytes = 4 << 10
)

// WaitReady waits until all nodes are ready.
func (l Cluster) WaitReady(ctx context.Context) error {
	for node := 1; node <= l.Nodes; node++ {
		if err := waitReady(ctx, l.HTTP(node), l.Security); err != nil {
			return fmt.Errorf("wait for node %d: %w", node, err)
		}
	}
	return nil
}

// waitReady polls a node's /health/ready until the node is ready. If ctx ends before, the error has the last reason.
func waitReady(ctx context.Context, address string, security client.Security) error {
	ticker := time.NewTicker(ReadyEvery)
	defer ticker.Stop()
	for {
		reason := Readiness(ctx, address, security)
		if reason == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), reason)
		case <-ticker.C:
		}
	}
}

// NotReady separates a node's address and the reason why it is not ready.
const NotReady = " is not ready: "

// Readiness returns nil if a node is ready, or an error that says why it is not.
func Readiness(ctx context.Context, address string, security client.Security) error {
	ctx, cancel := context.WithTimeout(ctx, command.DialTimeout)
	defer cancel()
	web, scheme := client.Config{Security: security}.HTTPClient()
	defer web.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, network.BaseURL(scheme, address)+"/health/ready", http.NoBody)
	if err != nil {
		return fmt.Errorf("ask %s: %w", address, err)
	}
	response, err := web.Do(request)
	if err != nil {
		return fmt.Errorf("ask %s: %w", address, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, MaxReasonBytes))
	if err != nil {
		return fmt.Errorf("read the response of %s: %w", address, err)
	}
	if response.StatusCode != http.StatusOK {
		var problem struct{ Detail string }
		_ = json.Unmarshal(body, &problem) // A proxy may respond with plain text.
		return fmt.Errorf("%s%s%s", address, NotReady, cmp.Or(problem.Detail, strings.TrimSpace(string(body))))
	}
	return nil
}

// ConsoleURL returns the address of the first node's console, or "" if it serves none. It asks the
// node, since a flag, the environment or a file may have turned the console off.
func (l Cluster) ConsoleURL(ctx context.Context) string {
	web, scheme := client.Config{Security: l.Security}.HTTPClient()
	defer web.CloseIdleConnections()
	url := scheme + "://" + l.HTTP(1) + "/console"
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, url, http.NoBody)
	if err != nil {
		return ""
	}
	response, err := web.Do(request)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return ""
	}
	return url
}
