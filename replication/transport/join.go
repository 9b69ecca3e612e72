package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// A node that is not a peer yet opens a connection of classJoin, whose handshake names no target.
// Each side then sends one message, a length u32 followed by that many bytes.
const (
	joinTimeout     = 15 * time.Second
	maxJoinBytes    = 1 << 20
	joinLengthBytes = 4
)

var (
	// ErrSelf is returned by Join for this node's own address.
	ErrSelf = errors.New("the address is this node's own")
	// ErrOtherCluster is returned by Join if this node belongs to another cluster.
	ErrOtherCluster = errors.New("the node belongs to another cluster")
)

// Join sends a request to Config.OnJoin of the node at an address. It returns the response and that node's
// cluster, which is also known after ErrOtherCluster.
func (e *Endpoint) Join(ctx context.Context, address string, request []byte) (response []byte, cluster [16]byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, err := e.config.Network.Dial(ctx, address)
	if err != nil {
		return nil, cluster, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	self := e.newHandshake(0, classJoin)
	if _, err := conn.Write(self.bytes()); err != nil {
		return nil, cluster, fmt.Errorf("send handshake: %w", err)
	}
	silence := time.AfterFunc(handshakeTimeout, cancel)
	remote, err := readHandshake(conn)
	if silence.Stop(); err != nil {
		return nil, cluster, fmt.Errorf("this is not the --raft address of a node, or its node runs an older release: %w", err)
	}
	if err := e.verifyPeer(conn, remote.node); err != nil {
		return nil, cluster, err
	}
	switch remote.reason {
	case accepted:
		if err = writeJoinMessage(conn, request); err == nil {
			response, err = readJoinMessage(conn)
		}
	case sameFolder:
		err = ErrSelf
	case otherCluster:
		err = ErrOtherCluster
	default:
		err = &HandshakeError{Node: remote.node, ByPeer: true, Cluster: remote.cluster, reason: remote.reason}
	}
	return response, remote.cluster, err
}

// serveJoin responds to the request of a connection whose handshake is complete.
func (e *Endpoint) serveJoin(conn net.Conn, from *handshake) error {
	ctx, cancel := context.WithTimeout(e.ctx, joinTimeout/2)
	defer cancel()
	if err := conn.SetDeadline(time.Now().Add(joinTimeout)); err != nil {
		return err
	}
	request, err := readJoinMessage(conn)
	if err != nil {
		return err
	}
	if e.hasSuperseded(from.cluster) {
		return writeJoinMessage(conn, e.config.OnSupersededJoin())
	}
	return writeJoinMessage(conn, e.config.OnJoin(ctx, from.peer(), request))
}

func writeJoinMessage(conn net.Conn, b []byte) error {
	_, err := conn.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readJoinMessage(conn net.Conn) ([]byte, error) {
	var length [joinLengthBytes]byte
	if _, err := io.ReadFull(conn, length[:]); err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint32(length[:])
	if n > maxJoinBytes {
		return nil, fmt.Errorf("join message of %d bytes: %w", n, errProtocol)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(conn, b)
	return b, err
}
