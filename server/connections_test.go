package server

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestManyClientsBehindOneAddress: thousands of clients may share an address, behind a router or in one pod. By default
// there is no limit for an address.
func TestManyClientsBehindOneAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		s := open(t, onDisk(vfs.NewMem(), pipes))
		defer closeNode(t, s)
		const clients = 3000
		conns := make([]net.Conn, clients)
		for i := range conns {
			conn, err := pipes.Host("10.0.0.1").Dial(t.Context(), s.Addresses().Kafka["PLAINTEXT"])
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conns[i] = conn
		}
		apiVersions := []byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff}
		for i, conn := range conns {
			if _, err := conn.Write(apiVersions); err != nil {
				t.Fatalf("client %d: %v", i+1, err)
			}
			var size [4]byte
			if _, err := io.ReadFull(conn, size[:]); err != nil {
				t.Fatalf("client %d: %v", i+1, err)
			}
			if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(size[:]))); err != nil {
				t.Fatalf("client %d: %v", i+1, err)
			}
		}
	})
}
