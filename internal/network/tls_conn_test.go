package network_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/stela-db/stela/internal/network"
)

func TestTLSJoinsSmallBuffers(t *testing.T) {
	const count, size = 1000, 1000
	address, accepted, config := listenTLS(t, false)
	sent := make(chan error, 1)
	go func() {
		conn := <-accepted
		defer conn.Close()
		buffers := slices.Repeat(net.Buffers{bytes.Repeat([]byte("x"), size)}, count)
		_, err := network.WriteBuffers(conn, &buffers)
		sent <- err
	}()
	conn, err := network.DialTLS(t.Context(), address, network.TCP().Dial, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// A read of a TLS connection returns at most one record.
	records, received := 0, 0
	for room := make([]byte, count*size); err == nil; records++ {
		var n int
		n, err = conn.Read(room)
		received += n
	}
	if !errors.Is(err, io.EOF) || received != count*size || records > count/5 {
		t.Errorf("received %d bytes in %d records: %v", received, records, err)
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
}
