package testport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// A server can use a reserved port repeatedly. Between its runs the port refuses connections and
// cannot be reserved by another test.
func TestReservationOutlivesServer(t *testing.T) {
	first := Reserve(t, 3)
	for _, port := range []int{first, first + 1, first + 2, first} {
		if _, _, err := reserve(port); !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("second reservation of port %d: %v", port, err)
		}
		if _, err := net.Dial("tcp", Loopback(port)); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("connection without a server: %v", err)
		}
		listener, err := net.Listen("tcp", Loopback(port))
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", Loopback(port))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := net.Listen("tcp", Loopback(port)); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("second server: %v", err)
		}
		conn.Close()
		listener.Close()
	}
}
