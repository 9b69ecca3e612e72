package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

// takenOver are the releases whose directories after a take-over are in testdata. Node 3 has taken over,
// node 1 is fenced, and node 2 has not returned yet. The last two have writes that node 3 lacks.
var takenOver = []string{"7eb40cdb", "f516eed6", "06706299"}

func TestOldTakeOver(t *testing.T) {
	if *remake {
		remakeTakeOver(t)
		return
	}
	for _, release := range takenOver {
		t.Run(release, func(t *testing.T) {
			n := newNodes(t, 3)
			unpack(t, "testdata/"+release+"-take-over.tar.gz", n.Dir)
			n.awaitFence(built, 1) // No successor runs yet, so only the mark can stop the node.
			successor := n.startSuccessor(built)
			if diff := cmp.Diff(readLines(t, "testdata/"+release+"-take-over.txt"), successor.describe()); diff != "" {
				t.Errorf("old release (-), this release (+):\n%s", diff)
			}
			n.awaitFence(built, 2)
			want := []string{"members lost=committed: true h=1", "members lost=plain h=1"}
			for _, node := range []int{1, 2} { // The old release has fenced the first, and this release the second.
				if diff := cmp.Diff(want, successor.salvage(n.Directory(node))); diff != "" {
					t.Errorf("lost records (-), exports of node %d (+):\n%s", node, diff)
				}
			}
		})
	}
}

// salvage returns the records that 'stela salvage' exports from a directory that this cluster has fenced, sorted.
func (n *nodes) salvage(data string) (records []string) {
	n.t.Helper()
	target := n.t.TempDir()
	n.runHere(built, "salvage", target, "--data", data)
	files, err := os.ReadDir(target)
	must(n.t, "list the exports", err)
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(target, file.Name()))
		must(n.t, "read an export", err)
		reader := recordline.Reader{OnTopic: func(*recordline.Topic) error { return nil }, OnEnd: func(int64) error { return nil }}
		must(n.t, "parse "+file.Name(), reader.Read(bytes.NewReader(text), func(r *recordline.Record) error {
			fields := []string{strings.TrimSuffix(file.Name(), ".jsonl"), fmt.Sprintf("%s=%s", r.Key, r.Value)}
			for _, h := range r.Headers {
				fields = append(fields, fmt.Sprintf("%s=%s", h.Key, h.Value))
			}
			records = append(records, strings.Join(fields, " "))
			return nil
		}))
	}
	slices.Sort(records)
	return records
}

func remakeTakeOver(t *testing.T) {
	old, n := testprogram.Previous(t), newNodes(t, 3)
	n.checkRetentionOften()
	n.startAll(old)
	n.fill()
	n.describe()
	n.runHere(old, "cluster", "health", "--wait")
	n.Stop(3)
	n.writeLostRecords()
	n.Kill(1)
	n.Kill(2)
	n.run(old, "recover", "--data", n.Directory(3), "--accept-loss", "--take-over")
	successor := n.startSuccessor(old)
	n.awaitFence(old, 1)
	writeLines(t, "testdata/"+oldRelease+"-take-over.txt", successor.describe())
	successor.StopAll()
	pack(t, n.Dir, "testdata/"+oldRelease+"-take-over.tar.gz")
}

// writeLostRecords writes a plain record, an aborted transaction and a committed one.
func (n *nodes) writeLostRecords() {
	ctx, cancel := context.WithTimeout(n.t.Context(), testTimeout)
	defer cancel()
	lost := func(value string) *kgo.Record {
		return &kgo.Record{Topic: "members", Key: []byte("lost"), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("1")}}}
	}
	must(n.t, "produce", n.franz().ProduceSync(ctx, lost("plain")).FirstErr())
	producer := n.franz(kgo.TransactionalID("lost"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		must(n.t, "begin", producer.BeginTransaction())
		must(n.t, "produce", producer.ProduceSync(ctx, lost(fmt.Sprint("committed: ", end))).FirstErr())
		must(n.t, "end", producer.EndTransaction(ctx, end))
	}
}

// startSuccessor runs node 3 alone, at the address at which the other nodes expect it.
func (n *nodes) startSuccessor(programs string) *nodes {
	successor := newNodes(n.t, 1)
	successor.Flags = append(successor.Flags, "--node", "3", "--data", n.Directory(3), "--raft", n.Raft(3))
	successor.startAll(programs)
	return successor
}

// awaitFence starts a node of the former cluster, and waits until it has exited because of the fence.
func (n *nodes) awaitFence(programs string, node int) {
	n.t.Helper()
	p, output := testcluster.Run(n.t, process.Config{Path: programs + "/stela", Args: n.Arguments(node)})
	testcluster.Eventually(n.t, fmt.Sprint("the exit of node ", node), func(context.Context) error {
		if p.Running() {
			return errors.New("it is running")
		}
		return nil
	})
	if said := output.String(); !strings.Contains(said, "is fenced") {
		n.t.Errorf("node %d has exited, but not because of the fence: %s", node, said)
	}
}
