package transport

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

const (
	handshakeBytes   = 64
	handshakeMagic   = "STELARPC"
	transportVersion = 1 // the only version, sent as both first and last
	handshakeTimeout = 3 * time.Second
)

// Peer is an incarnation of a node: its configured number and the random ID of its data directory.
type Peer struct {
	Node        int32
	Incarnation [16]byte
}

// ServerID returns the Raft server ID of the peer.
func (p Peer) ServerID() raft.ServerID {
	return raft.ServerID(strconv.Itoa(int(p.Node)) + "-" + hex.EncodeToString(p.Incarnation[:]))
}

// ParseServerID parses a result of ServerID.
func ParseServerID(id raft.ServerID) (Peer, error) {
	number, incarnation, _ := strings.Cut(string(id), "-")
	node, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		return Peer{}, fmt.Errorf("server id %q: %w", id, err)
	}
	b, err := hex.DecodeString(incarnation)
	if err != nil || len(b) != 16 {
		return Peer{}, fmt.Errorf("server id %q: an incarnation has 32 hexadecimal digits: %w", id, errProtocol)
	}
	return Peer{Node: int32(node), Incarnation: [16]byte(b)}, nil
}

// class is the purpose of a connection.
type class uint8

const (
	classBulk class = iota
	classControl
	classes // the number of lasting connections to each peer

	classJoin = classes // see Endpoint.Join
)

func (c class) String() string {
	if c == classBulk {
		return "bulk"
	}
	return "control"
}

// rejectReason is the reason for rejecting a connection.
type rejectReason uint8

const (
	accepted rejectReason = iota
	otherVersion
	otherCluster
	otherNode
	unknownNode
	sameFolder
	otherCertificate
	removedNode
	supersededCluster
)

func (r rejectReason) String() string {
	switch r {
	case otherVersion:
		return "unsupported protocol version"
	case otherCluster:
		return "different cluster"
	case otherNode:
		return "unexpected node number"
	case unknownNode:
		return "node is not among the configured peers"
	case sameFolder:
		return "both nodes use the same data directory"
	case otherCertificate:
		return "the certificate is not that node's"
	case removedNode:
		return "node was removed from the cluster"
	case supersededCluster:
		return "another cluster has taken over from the caller's"
	default:
		return fmt.Sprintf("reason %d", uint8(r))
	}
}

// HandshakeError reports that one of the nodes has rejected the connection.
type HandshakeError struct {
	Node    int32
	ByPeer  bool // rejected by the other node
	Cluster [16]byte
	reason  rejectReason
}

func (e *HandshakeError) Error() string {
	if e.ByPeer {
		return fmt.Sprintf("node %d of cluster %x rejected the connection: %s", e.Node, e.Cluster, e.reason)
	}
	return fmt.Sprintf("rejected node %d of cluster %x: %s", e.Node, e.Cluster, e.reason)
}

// isEarly reports whether an error only says that one node has not heard of the other's join yet.
func isEarly(err error, own [16]byte) bool {
	rejected, ok := errors.AsType[*HandshakeError](err)
	return ok && rejected.reason == unknownNode && (own == [16]byte{}) != (rejected.Cluster == [16]byte{})
}

// isRejected reports whether an error says that one of the nodes has rejected the connection for a reason.
func isRejected(err error, reason rejectReason) bool {
	rejected, ok := errors.AsType[*HandshakeError](err)
	return ok && rejected.reason == reason
}

// handshake is the first message in each direction.
type handshake struct {
	class       class
	reason      rejectReason
	cluster     [16]byte
	incarnation [16]byte
	node        int32
	target      int32
}

func (h *handshake) peer() Peer { return Peer{h.node, h.incarnation} }

func (h *handshake) bytes() []byte {
	b := make([]byte, handshakeBytes)
	copy(b, handshakeMagic)
	binary.LittleEndian.PutUint16(b[8:], transportVersion)
	binary.LittleEndian.PutUint16(b[10:], transportVersion)
	b[12], b[13] = byte(h.class), byte(h.reason)
	copy(b[16:], h.cluster[:])
	copy(b[32:], h.incarnation[:])
	binary.LittleEndian.PutUint32(b[48:], uint32(h.node))
	binary.LittleEndian.PutUint32(b[52:], uint32(h.target))
	binary.LittleEndian.PutUint32(b[60:], record.Castagnoli(0, b[:60]))
	return b
}

// parseHandshake parses a handshake. An unsupported version is not an error, but sets the reason.
func parseHandshake(b []byte) (handshake, error) {
	if string(b[:8]) != handshakeMagic {
		return handshake{}, fmt.Errorf("handshake starts with %x: %w", b[:8], errProtocol)
	}
	if got := record.Castagnoli(0, b[:60]); got != binary.LittleEndian.Uint32(b[60:]) {
		return handshake{}, fmt.Errorf("handshake crc %08x, computed %08x: %w", binary.LittleEndian.Uint32(b[60:]), got, errProtocol)
	}
	h := handshake{
		class:       class(b[12]),
		reason:      rejectReason(b[13]),
		cluster:     [16]byte(b[16:32]),
		incarnation: [16]byte(b[32:48]),
		node:        int32(binary.LittleEndian.Uint32(b[48:])),
		target:      int32(binary.LittleEndian.Uint32(b[52:])),
	}
	first, last := binary.LittleEndian.Uint16(b[8:]), binary.LittleEndian.Uint16(b[10:])
	if h.reason == accepted && (first > transportVersion || last < transportVersion) {
		h.reason = otherVersion
	}
	if h.class > classJoin {
		return handshake{}, fmt.Errorf("handshake for connection class %d: %w", h.class, errProtocol)
	}
	return h, nil
}

func readHandshake(conn net.Conn) (handshake, error) {
	var b [handshakeBytes]byte
	if _, err := io.ReadFull(conn, b[:]); err != nil {
		return handshake{}, fmt.Errorf("read handshake: %w", err)
	}
	return parseHandshake(b[:])
}

// checkHandshake decides whether to accept the other node. limited is true if one of the nodes belongs to no
// cluster yet, so that only calls with allowUnjoined are permitted.
func checkHandshake(self, other *handshake) (unjoined bool, reason rejectReason) {
	var none [16]byte
	switch {
	case other.reason != accepted:
		return false, other.reason
	case other.target != self.node && other.class != classJoin:
		return false, otherNode
	case other.incarnation == self.incarnation:
		return false, sameFolder
	case self.cluster == none || other.cluster == none:
		return true, accepted
	case self.cluster != other.cluster:
		return false, otherCluster
	}
	return false, accepted
}

// clientHandshake performs the handshake on the dialing side.
func clientHandshake(conn net.Conn, self handshake) (peer handshake, unjoined bool, err error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return handshake{}, false, err
	}
	if _, err := conn.Write(self.bytes()); err != nil {
		return handshake{}, false, fmt.Errorf("send handshake: %w", err)
	}
	peer, err = readHandshake(conn)
	if err != nil {
		return handshake{}, false, err
	}
	if peer.reason != accepted {
		return peer, false, &HandshakeError{Node: self.target, ByPeer: true, Cluster: peer.cluster, reason: peer.reason}
	}
	unjoined, reason := checkHandshake(&self, &peer)
	if reason == accepted && peer.node != self.target {
		reason = otherNode
	}
	if reason != accepted {
		return peer, false, &HandshakeError{Node: self.target, Cluster: peer.cluster, reason: reason}
	}
	return peer, unjoined, conn.SetDeadline(time.Time{})
}

// serverHandshake performs the handshake on the listening side.
func (e *Endpoint) serverHandshake(conn net.Conn) (peer handshake, unjoined bool, err error) {
	self := e.newHandshake(0, 0)
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return handshake{}, false, err
	}
	peer, err = readHandshake(conn)
	if err != nil {
		return handshake{}, false, err
	}
	unjoined, reason := checkHandshake(&self, &peer)
	switch superseded := e.hasSuperseded(peer.cluster); {
	case superseded && peer.class == classJoin: // The response tells it, in a way that earlier releases heed too.
		reason = accepted
	case superseded:
		reason = supersededCluster
	case reason == accepted:
		reason = e.checkPeer(conn, &peer)
	}
	self.class, self.reason, self.target = peer.class, reason, peer.node
	if _, err := conn.Write(self.bytes()); err != nil {
		return handshake{}, false, fmt.Errorf("send handshake: %w", err)
	}
	if reason != accepted {
		return peer, false, &HandshakeError{Node: peer.node, Cluster: peer.cluster, reason: reason}
	}
	return peer, unjoined, conn.SetDeadline(time.Time{})
}
