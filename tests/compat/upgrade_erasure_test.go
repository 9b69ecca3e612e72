package compat

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/stela-db/stela/client"
)

const secret = `"Zq7-written-by-the-old-release"`

// storeSecret appends an event that eraseSecret erases after the upgrade.
func (n *nodes) storeSecret() *client.Stream {
	n.t.Helper()
	stream := n.client().Stream("ledger", "person")
	_, err := stream.Append(n.t.Context(), client.ExpectNone, client.Event{ID: "1", Type: "told", Source: "/test", Data: []byte(secret)})
	must(n.t, "append the secret", err)
	return stream
}

// checkEventStoreWaits checks that a mixed cluster rejects what its old nodes could not apply.
func (n *nodes) checkEventStoreWaits(stream *client.Stream) {
	n.t.Helper()
	if _, err := stream.Erase(n.t.Context(), client.ExpectAny, 1); !errors.Is(err, client.ErrOldNode) {
		n.t.Errorf("erase beside an old node: %v", err)
	}
	tagged := client.Topic{Name: "tagged", Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}}
	if err := n.client().CreateTopics(n.t.Context(), tagged); err == nil {
		n.t.Error("created a topic with tags beside an old node")
	}
}

// eraseSecret searches all data directories before and after the erasure.
func (n *nodes) eraseSecret(stream *client.Stream) {
	n.t.Helper()
	before := n.nodesWithSecret()
	ctx, cancel := context.WithTimeout(n.t.Context(), testTimeout)
	defer cancel()
	_, err := stream.Erase(ctx, client.ExpectAny, 1)
	must(n.t, "erase", err)
	must(n.t, "wait for the erasure", stream.AwaitErasure(ctx, nil))
	after := n.nodesWithSecret()
	if n.t.Logf("the secret was on nodes %v, and is on nodes %v", before, after); len(before) != n.Size || len(after) > 0 {
		n.t.Error("wanted it on all nodes before the erasure, and on none afterwards")
	}
}

func (n *nodes) nodesWithSecret() (found []int) {
	for node := 1; node <= n.Size; node++ {
		must(n.t, "search a data directory", filepath.WalkDir(n.Directory(node), func(path string, entry fs.DirEntry, err error) error {
			var content []byte
			if err == nil && entry.Type().IsRegular() {
				content, err = os.ReadFile(path)
			}
			if bytes.Contains(content, []byte(secret)) {
				found = append(found, node)
			}
			if errors.Is(err, fs.ErrNotExist) { // The node is running, and has just removed the file.
				return nil
			}
			return err
		}))
	}
	return slices.Compact(found)
}
