package broker

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

// secret is part of the value of each event whose id begins with "secret". Erasure keeps only the
// id.
const secret = "v-secret"

// filesWith returns the files below a directory that contain a text.
func filesWith(fs vfs.FS, dir, text string) (found []string) {
	names, _ := fs.List(dir) // A running node may remove a file at any time.
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			found = append(found, filesWith(fs, path, text)...)
		} else if f, err := fs.Open(path); err == nil {
			if b, _ := io.ReadAll(f); bytes.Contains(b, []byte(text)) {
				found = append(found, path)
			}
			_ = f.Close()
		}
	}
	return found
}

// wantOnDisks checks whether all data directories contain a text, or none.
func (c *testCluster) wantOnDisks(text string, want bool) {
	c.t.Helper()
	for id, n := range c.nodes {
		if want { // The write may have reached only a majority.
			c.eventually(text+" on disk", func() error { return errorUnless(filesWith(n.fs, n.dir, text) != nil) })
		} else if files := filesWith(n.fs, n.dir, text); files != nil {
			c.t.Fatalf("node %d has %q in %v", id, text, files)
		}
	}
}

func (c *testCluster) appendEvents(key string, ids ...string) {
	c.t.Helper()
	if _, err := c.leader("es", 0).append(key, ExpectAny, ids...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) erase(key string, before int64) {
	c.t.Helper()
	request := eventstore.TruncateRequest{Topic: "es", Key: []byte(key), Before: before, Erase: true, Expected: ExpectAny}
	if _, err := c.leader("es", 0).Streams().Truncate(c.t.Context(), &request); err != nil {
		c.t.Fatal(err)
	}
}

// awaitErasureStatus waits until a stream's status passes a check.
func (c *testCluster) awaitErasureStatus(key string, limit time.Duration, check func(erasure.Status) bool) {
	c.t.Helper()
	c.within(limit, "erasure of "+key, func() error {
		status, err := c.anyNode().ErasureStatus(c.t.Context(), "es", []byte(key))
		if err == nil && !check(status) {
			err = fmt.Errorf("%+v", status)
		}
		return err
	})
}

func isDone(s erasure.Status) bool { return s.Done }

// awaitErased waits until an erasure is done, and searches the disks at that moment.
func (c *testCluster) awaitErased(key, text string) {
	c.t.Helper()
	c.awaitErasureStatus(key, time.Minute, isDone)
	c.wantOnDisks(text, false)
}

// moveLeadership makes a node the leader of topic "es", as soon as it has caught up.
func (c *testCluster) moveLeadership(n *testNode) {
	c.t.Helper()
	c.eventually("the transfer", func() error {
		if leader := c.leader("es", 0); leader != n {
			return errors.Join(leader.replication.Group(1).TransferLeadershipTo(c.t.Context(), n.id), errorUnless(false))
		}
		return nil
	})
}

// wantValues checks what a consumer reads of topic "es", without the markers of truncations.
func (c *testCluster) wantValues(want ...string) {
	c.t.Helper()
	n := c.leader("es", 0)
	got := slices.DeleteFunc(n.read(n.partition("es", 0), 0), func(v string) bool { return strings.Contains(v, `"before"`) })
	if !slices.Equal(got, want) {
		c.t.Fatalf("node %d has %q, want %q", n.id, got, want)
	}
}

func TestErasureOnAnIdleCluster(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		bubble.Test(t, func(t *testing.T) {
			c := newTestCluster(t, nodes, nil)
			c.create("es", 1, "eventstore.enable", "true")
			c.appendEvents("ann", "secret1", "secret2", "later")
			c.appendEvents("bob", "other")
			c.wantOnDisks(secret, true)
			c.erase("ann", 2)
			for _, n := range c.nodes {
				if s, err := n.ErasureStatus(t.Context(), "es", []byte("ann")); err != nil || s.Before != 2 || s.Done || len(s.PendingNodes) != nodes {
					t.Errorf("node %d right after the request: %+v, %v", n.id, s, err)
				}
				if s, err := n.ErasureStatus(t.Context(), "es", []byte("bob")); err != nil || s.Before != 0 || s.Done {
					t.Errorf("node %d without a request: %+v, %v", n.id, s, err)
				}
			}
			c.awaitErasureStatus("ann", 5*time.Second, isDone)
			c.wantOnDisks(secret, false)
			c.wantValues("0=", "1=", "2=v-later", "3=v-other")

			c.rebuild()
			c.wantValues("0=", "1=", "2=v-later", "3=v-other")
			if r, err := c.leader("es", 0).append("ann", ExpectNone, "secret1", "secret2", "later"); err != nil || !r.Duplicate {
				t.Errorf("a retry of the erased append gave %+v, %v", r, err)
			}
			c.erase("ann", 3)
			c.awaitErased("ann", "v-later")
			c.erase("bob", 1) // Its segment was searched before, and had nothing to purge.
			c.awaitErased("bob", "v-other")
			c.wantOnDisks(secret, false)
			c.wantValues("0=", "1=", "2=", "3=")
		})
	}
}
