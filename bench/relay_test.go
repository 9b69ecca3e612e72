package bench

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// Each write is late by the delay alone, however many others are under way.
func TestChunksAreDelayedTogether(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const delay, spacing, text = 30 * time.Millisecond, time.Millisecond, "abcdef"
		sender, near := net.Pipe()
		far, receiver := net.Pipe()
		underWay, start := make(chan chunk, maxChunksUnderWay), time.Now()
		go receiveChunks(t.Context(), near, underWay, delay)
		go deliverChunks(t.Context(), underWay, far)
		for _, letter := range []byte(text) {
			sender.Write([]byte{letter})
			time.Sleep(spacing)
		}
		sender.Close()
		for i, want := range []byte(text) {
			got := make([]byte, 1)
			if _, err := receiver.Read(got); err != nil || got[0] != want || time.Since(start) != delay+time.Duration(i)*spacing {
				t.Errorf("write %d arrived as %q after %v: %v", i, got, time.Since(start), err)
			}
		}
	})
}

func TestOnlyOtherRegionsAreRelayed(t *testing.T) {
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	target, text := listener.Addr().String(), strings.Repeat("far away ", 100_000)
	go func() {
		if conn, err := listener.Accept(); err == nil {
			io.WriteString(conn, text)
			conn.Close()
		}
	}()
	g := newGeography([]string{"east", "east", "west"}, time.Millisecond)
	defer g.close()
	if address, err := g.route(1, 2, target); address != target || err != nil {
		t.Errorf("a neighbour is at %s, want %s: %v", address, target, err)
	}
	address, err := g.route(1, 3, target)
	if address == target || err != nil {
		t.Fatalf("a distant node is at %s: %v", address, err)
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := io.ReadAll(conn); string(got) != text || err != nil {
		t.Errorf("%d of %d bytes arrived before the end: %v", len(got), len(text), err)
	}
}
