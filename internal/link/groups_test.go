package link

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An unlistingConn hides the group billing in the responses to ListGroups.
type unlistingConn struct {
	net.Conn
	isListing atomic.Bool
}

func (c *unlistingConn) Write(request []byte) (int, error) {
	c.isListing.Store(kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.ListGroups)
	return c.Conn.Write(request)
}

func (c *unlistingConn) Read(response []byte) (int, error) {
	n, err := c.Conn.Read(response)
	if c.isListing.Load() {
		copy(response, bytes.ReplaceAll(response[:n], []byte("billing"), []byte("another")))
	}
	return n, err
}

// No node lists a group whose coordinator changes between their responses.
func TestUnlistedGroupIsNotRewound(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders")
		m.from.write("orders", "abcdefgh")
		m.from.commit("billing", "orders", 4)
		m.runBriefly()
		m.to.commit("billing", "orders", 7)
		m.config.Target = m.to.client(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := m.to.nodes.Pipes.Host("client").Dial(ctx, address)
			return &unlistingConn{Conn: conn}, err
		}))
		m.wantStatus("billing", GroupAhead, "")
		ctx, cancel := context.WithTimeout(m.Context(), 3*roundInterval)
		defer cancel()
		New(m.config).Run(ctx)
		m.to.wantOffset("billing", "orders", 7)
	})
}
