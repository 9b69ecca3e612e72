package compat

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

const (
	secret        = `"Zq7-written-by-the-old-release"`
	leaversSecret = `"Zq7-erased-during-the-upgrade"`
)

// deleteTopicWithSecret leaves the secret in a deleted topic, from which eraseSecret must remove it too.
func (n *nodes) deleteTopicWithSecret() {
	n.t.Helper()
	kafka := n.franz(kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(n.t, "create", n.client().CreateTopics(n.t.Context(), client.Topic{Name: "draft", Partitions: 1}))
	must(n.t, "produce", kafka.ProduceSync(n.t.Context(), &kgo.Record{Topic: "draft", Value: []byte(secret)}).FirstErr())
	_, err := kadm.NewClient(kafka).DeleteTopic(n.t.Context(), "draft")
	must(n.t, "delete a topic", err)
}

// beginErasure appends an event and erases it. While a node is down, the erasure cannot finish.
func (n *nodes) beginErasure(key string) *client.Stream {
	n.t.Helper()
	stream := n.client().Stream("ledger", key)
	_, err := stream.Append(n.t.Context(), client.ExpectNone, client.Event{ID: "1", Type: "told", Source: "/test", Data: []byte(leaversSecret)})
	must(n.t, "append", err)
	_, err = stream.Erase(n.t.Context(), client.ExpectAny, 1)
	must(n.t, "erase", err)
	return stream
}

// finishErasures waits for the erasures of beginErasure, and searches all data directories.
func (n *nodes) finishErasures(streams []*client.Stream) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), testTimeout)
	defer cancel()
	for _, stream := range streams {
		must(n.t, "wait for an erasure", stream.AwaitErasure(ctx, nil))
	}
	if found := n.nodesWith(leaversSecret); len(found) > 0 || len(streams) == 0 {
		n.t.Errorf("after %d erasures, nodes %v still have erased events", len(streams), found)
	}
}

// storeSecret appends an event that eraseSecret erases after the upgrade.
func (n *nodes) storeSecret() *client.Stream {
	n.t.Helper()
	stream := n.client().Stream("ledger", "person")
	_, err := stream.Append(n.t.Context(), client.ExpectNone, client.Event{ID: "1", Type: "told", Source: "/test", Data: []byte(secret)})
	must(n.t, "append the secret", err)
	return stream
}

// eraseSecret searches all data directories before and after the erasure.
func (n *nodes) eraseSecret(stream *client.Stream) {
	n.t.Helper()
	before := n.nodesWith(secret)
	ctx, cancel := context.WithTimeout(n.t.Context(), testTimeout)
	defer cancel()
	_, err := stream.Erase(ctx, client.ExpectAny, 1)
	must(n.t, "erase", err)
	must(n.t, "wait for the erasure", stream.AwaitErasure(ctx, nil))
	after := n.nodesWith(secret)
	if n.t.Logf("the secret was on nodes %v, and is on nodes %v", before, after); len(before) != n.Size || len(after) > 0 {
		n.t.Error("wanted it on all nodes before the erasure, and on none afterwards")
	}
}

func (n *nodes) nodesWith(mark string) (found []int) {
	for node := 1; node <= n.Size; node++ {
		must(n.t, "search a data directory", filepath.WalkDir(n.Directory(node), func(path string, entry fs.DirEntry, err error) error {
			var content []byte
			if err == nil && entry.Type().IsRegular() {
				content, err = os.ReadFile(path)
			}
			if bytes.Contains(content, []byte(mark)) {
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
