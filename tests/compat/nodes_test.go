package compat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

// testTimeout bounds every wait.
const testTimeout = testcluster.Timeout

// nodes are a cluster of processes of either release.
type nodes struct {
	*testcluster.Cluster
	t *testing.T
}

func newNodes(t *testing.T, count int) *nodes {
	t.Helper()
	// Retention must not remove the old test data.
	return &nodes{Cluster: testcluster.New(t, count, "--segment-bytes", "16MiB", "--retention-check", "24h"), t: t}
}

// startAll starts the stopped nodes with the programs in a directory, and waits until all nodes
// are ready.
func (n *nodes) startAll(programs string) {
	n.t.Helper()
	n.Program = filepath.Join(programs, "stela")
	n.StartAll()
}

// level returns a node's feature level. The first release has none, which counts as 0.
func (n *nodes) level(node int) (int, error) {
	b, err := get(n.HTTP(node) + "/v1/cluster")
	if err != nil {
		return 0, err
	}
	var cluster struct {
		Level int `json:"featureLevel"`
	}
	err = json.Unmarshal(b, &cluster)
	return cluster.Level, err
}

// awaitLevel waits until all nodes are at a feature level.
func (n *nodes) awaitLevel(want int) {
	n.t.Helper()
	n.Eventually("feature level", func(context.Context) error {
		for node := 1; node <= n.Size; node++ {
			if level, err := n.level(node); level != want || err != nil {
				return errors.Join(fmt.Errorf("node %d is at level %d, want %d", node, level, want), err)
			}
		}
		return nil
	})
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

func get(resource string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	return testcluster.Get(ctx, client.Security{}, resource)
}

func (n *nodes) client() *client.Client {
	n.t.Helper()
	c, err := client.New(n.ClientConfig())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(c.Close)
	return c
}
