package server

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestChangeOverToTLS restarts the nodes of a cluster one after the other, first with optional TLS and then with required. The cluster
// answers all the time, and what was acknowledged stays.
func TestChangeOverToTLS(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		folder := t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"n1"}, 2: {"n2"}, 3: {"n3"}}}); err != nil {
			t.Fatal(err)
		}
		written := 10
		for _, mode := range []TLS{TLSOptional, TLSRequired} {
			c.change = func(config *Config) { config.Certs, config.TLS = folder, mode }
			for id := range int32(3) {
				closeNode(t, c.nodes[id+1])
				delete(c.nodes, id+1)
				produce(t, c.leading(), "t", strconv.Itoa(written))
				c.start(id + 1)
				c.ready()
				written++
			}
		}
		if got := values(t, c.leading(), "t"); len(got) != written {
			t.Errorf("%d records of %d: %v", len(got), written, got)
		}
		c.stop()
		c.change = nil // and so in plaintext, which nobody takes any more
		c.start(1)
		c.change = func(config *Config) { config.Certs = folder }
		c.start(2)
		c.start(3)
		time.Sleep(10 * time.Second)
		if c.nodes[1].Ready() == nil || c.nodes[2].Ready() != nil {
			t.Errorf("node 1 without TLS: %v; node 2: %v", c.nodes[1].Ready(), c.nodes[2].Ready())
		}
	})
}

func TestWrongCertificatesEndTheStart(t *testing.T) {
	folder := t.TempDir()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{2: {"n1"}}}); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(folder, "node-2.pem"), filepath.Join(folder, "node-1.pem")); err != nil {
		t.Fatal(err)
	}
	for want, folder := range map[string]string{"is for node 2": folder, "ca.pem": t.TempDir()} {
		config := onDisk(vfs.NewMem(), network.NewPipes())
		config.Certs, config.Peers = folder, map[int32]string{1: "n1:1", 2: "n2:1"}
		if _, err := New(config); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", want, err)
		}
	}
}
