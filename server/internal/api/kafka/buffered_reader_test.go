package kafka

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// chunkedConn is a connection that returns its data in chunks of random size.
type chunkedConn struct {
	net.Conn
	random    *rand.Rand
	maxBytes  int
	remaining []byte
	reads     int
}

func (c *chunkedConn) Read(b []byte) (int, error) {
	if len(c.remaining) == 0 {
		return 0, io.EOF
	}
	c.reads++
	n := copy(b[:min(len(b), 1+c.random.IntN(c.maxBytes))], c.remaining)
	c.remaining = c.remaining[n:]
	return n, nil
}

func (c *chunkedConn) SetReadDeadline(time.Time) error { return nil }

// Every byte is read once and in order, whatever the chunks and methods.
func TestSourceReadsEveryByteOnce(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 1))
		var stream []byte
		for range 5 {
			body := make([]byte, random.IntN(200_000))
			for i := range body {
				body[i] = byte(random.Uint32())
			}
			stream = binary.BigEndian.AppendUint32(stream, uint32(len(body)))
			stream = append(stream, body...)
		}
		most := []int{1 + random.IntN(50), 100_000}[seed%2]
		r := newConnReader(&chunkedConn{random: random, maxBytes: most, remaining: stream}, time.Second, new(sync.Pool))
		for at := 0; at < len(stream); {
			size, err := r.size(time.Time{})
			if err != nil {
				t.Fatal(err)
			}
			want := stream[at+4 : at+4+int(size)]
			at += 4 + int(size)
			r.remaining = int(size)
			readAll(t, random, r, want)
			if _, err := r.next(1); !errors.Is(err, errMalformed) {
				t.Fatalf("beyond the request: %v", err)
			}
		}
	}
}

// Small batches share reads from the socket, and the connection gives the memory back when idle.
func TestSmallBatchesShareReads(t *testing.T) {
	stream := make([]byte, 1000*1000)
	for i := range stream {
		stream[i] = byte(i % 251)
	}
	conn := &chunkedConn{random: rand.New(rand.NewPCG(1, 1)), maxBytes: 1 << 30, remaining: stream}
	r := newConnReader(conn, time.Second, new(sync.Pool))
	r.remaining = len(stream)
	got := make([]byte, 1000)
	for at := 0; at < len(stream); at += len(got) {
		if err := r.read(got); err != nil || !bytes.HasPrefix(stream[at:], got) {
			t.Fatalf("wrong batch at byte %d: %v", at, err)
		}
	}
	if want := len(stream)/largeBufferBytes + 1; conn.reads > want {
		t.Errorf("%d reads, want %d", conn.reads, want)
	}
	if _, err := r.size(time.Time{}); !errors.Is(err, io.EOF) || len(r.buffer) != initialBufferBytes {
		t.Errorf("waiting with a buffer of %d bytes: %v", len(r.buffer), err)
	}
}

func readAll(t *testing.T, random *rand.Rand, r *connReader, want []byte) {
	for len(want) > 0 {
		n := 1 + random.IntN(min(len(want), largeBufferBytes))
		switch random.IntN(4) {
		case 0:
			if n = min(n, 3000); r.skip(n) != nil {
				t.Fatal("skip")
			}
		case 1:
			got := make([]byte, n)
			if err := r.read(got); err != nil || !bytes.Equal(got, want[:n]) {
				t.Fatalf("read %d bytes: %v", n, err)
			}
		case 2:
			if got, err := r.peek(n); err != nil || !bytes.Equal(got, want[:n]) {
				t.Fatalf("peek %d bytes: %v", n, err)
			}
			fallthrough
		default:
			if got, err := r.next(n); err != nil || !bytes.Equal(got, want[:n]) {
				t.Fatalf("next %d bytes: %v", n, err)
			}
		}
		want = want[n:]
	}
}

// A client that sends single bytes slowly is disconnected.
func TestTrickle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dial, _ := start(t, Limits{Read: 30 * time.Second})
		conn := dial()
		began := time.Now()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for _, b := range frameOf(3, 1, 1, make([]byte, 500)) {
				if _, err := conn.Write([]byte{b}); err != nil {
					return
				}
				time.Sleep(5 * time.Second)
			}
		}()
		checkClosed(t, "trickle", conn)
		if elapsed := time.Since(began); elapsed > 2*time.Minute {
			t.Errorf("closed after %s", elapsed)
		}
		<-ended
	})
}
