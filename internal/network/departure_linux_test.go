package network

import (
	"io"
	"net"
	"testing"
)

func TestPeerHasClosed(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn, err := ListenTLS(listener, nil, true).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(client, "request")
	if _, err := conn.Read(make([]byte, 1)); err != nil || PeerHasClosed(conn) {
		t.Errorf("unread data counts as the end; read: %v", err)
	}
	client.Close()
	for !PeerHasClosed(conn) { // The kernel may deliver the end a moment later.
	}
	if rest, err := io.ReadAll(conn); string(rest) != "equest" {
		t.Errorf("the unread data is %q: %v", rest, err)
	}
}
