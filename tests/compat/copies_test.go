package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// tiered are the releases whose tier, backup and exports are in testdata.
var tiered = []string{"a22db31", "0cf3816c", "7eb40cdb", "f516eed6", "06706299"}

// coldTopics are the topics of fill that move to the tier and are exported.
var coldTopics = []string{"codecs", "ledger"}

// TestOldCopies reads what old releases have written outside their data directories.
func TestOldCopies(t *testing.T) {
	if *remake {
		remakeCopies(t)
		return
	}
	for _, release := range tiered {
		for name, open := range map[string]func(*nodes){"tier": func(*nodes) {}, "backup": (*nodes).restoreFixture} {
			t.Run(release+"/"+name, func(t *testing.T) {
				n := newTieredNode(t)
				unpack(t, "testdata/"+release+"-copies.tar.gz", n.Dir)
				open(n)
				n.startAll(built)
				n.runHere(built, "tier", "verify")
				want := readLines(t, "testdata/"+release+"-copies.txt")
				if diff := cmp.Diff(want, n.describe()); diff != "" {
					t.Errorf("old release (-), this release (+):\n%s", diff)
				}
				n.checkExports(want)
				n.finishClosedTopic(want)
			})
		}
	}
}

func newTieredNode(t *testing.T) *nodes {
	n := newNodes(t, 1)
	n.Flags = append(n.Flags, "--tier", filepath.Join(n.Dir, "tier"))
	return n
}

func (n *nodes) runHere(programs string, args ...string) {
	n.t.Helper()
	n.run(programs, append(args, "--brokers", n.Brokers()[0], "--http", n.HTTP(1))...)
}

// restoreFixture replaces the data directory and the tier with what the backup has.
func (n *nodes) restoreFixture() {
	tier := filepath.Join(n.Dir, "tier")
	must(n.t, "remove the originals", errors.Join(os.RemoveAll(tier), os.RemoveAll(n.Directory(1))))
	n.run(built, "restore", "--from", filepath.Join(n.Dir, "backup"), "--data", n.Directory(1), "--tier", tier)
}

// checkExports imports each export under a new name, and compares its records with the listed ones.
func (n *nodes) checkExports(listed []string) {
	recordsOf := func(lines []string, topic string) (records []string) {
		for _, line := range lines {
			if rest, found := strings.CutPrefix(line, "record "+topic+"/"); found {
				records = append(records, rest)
			}
		}
		return records
	}
	for _, topic := range coldTopics {
		n.runHere(built, "topic", "import", "copy-"+topic, filepath.Join(n.Dir, topic+".jsonl"))
	}
	described := n.describe()
	for _, topic := range coldTopics {
		want := recordsOf(listed, topic)
		if diff := cmp.Diff(want, recordsOf(described, "copy-"+topic)); diff != "" || len(want) == 0 {
			n.t.Errorf("the %d exported records of %s (-), and the imported ones (+):\n%s", len(want), topic, diff)
		}
	}
}

func remakeCopies(t *testing.T) {
	old, n := testprogram.Previous(t), newTieredNode(t)
	n.checkRetentionOften()
	n.startAll(old)
	n.fill()
	for _, topic := range coldTopics {
		n.runHere(old, "topic", "export", topic, filepath.Join(n.Dir, topic+".jsonl"))
		n.moveToTier(old, topic)
	}
	n.awaitSlices("records", 3)
	n.awaitSlices("events", 2)
	writeLines(t, "testdata/"+oldRelease+"-copies.txt", n.describe())
	n.runHere(old, "backup", "create", filepath.Join(n.Dir, "backup"))
	n.StopAll()
	pack(t, n.Dir, "testdata/"+oldRelease+"-copies.tar.gz")
}

// checkRetentionOften makes the nodes find the records that are due for the tier.
func (n *nodes) checkRetentionOften() { n.Flags[slices.Index(n.Flags, "--retention-check")+1] = "1s" }

func (n *nodes) moveToTier(programs, topic string) {
	n.t.Helper()
	n.runHere(programs, "topic", "alter", topic, "-c", "remote.storage.enable=true", "-c", "local.retention.ms=0", "-c", "segment.ms=1000")
}

func (n *nodes) awaitSlices(kind string, count int) {
	n.t.Helper()
	n.Eventually("slices of "+kind, func(context.Context) error {
		found, err := filepath.Glob(filepath.Join(n.Dir, "tier", "shard-*", "*", "*."+kind))
		if err == nil && len(found) < count {
			err = fmt.Errorf("the tier has %d of %d", len(found), count)
		}
		return err
	})
}
