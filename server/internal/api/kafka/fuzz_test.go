package kafka_test

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/api/kafka"
)

// FuzzConnection sends arbitrary bytes to a node. The node answers valid requests, closes the connection, and
// continues to serve others.
func FuzzConnection(f *testing.F) {
	address := node(f)
	a := &apiTest{TB: f, conn: dialNode(f, address), version: 9}
	a.topic("text-7")
	kafka.RandomRequests(func(in kmsg.Request) {
		if wait, ok := in.(*kmsg.FetchRequest); ok {
			wait.MaxWaitMillis = 1
		}
		f.Add(encode(in))
	})
	for _, value := range []string{"a", "b"} {
		f.Add(encode(produceRequest(9, "text-7", batch(f, 1000, value))))
	}
	good := dialNode(f, address)
	f.Fuzz(func(t *testing.T, bytes []byte) {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(longest)); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(bytes); err == nil {
			_ = conn.(*net.TCPConn).CloseWrite() // fails if the node has closed the connection
		}
		responses, err := io.ReadAll(conn)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the node keeps the connection open")
		}
		for err == nil && len(responses) > 0 {
			if len(responses) < 8 || uint64(binary.BigEndian.Uint32(responses))+4 > uint64(len(responses)) {
				t.Fatalf("%d bytes that are no frame: %x", len(responses), responses[:min(len(responses), 50)])
			}
			responses = responses[4+binary.BigEndian.Uint32(responses):]
		}
		if out := roundTrip(t, good, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse); out.ErrorCode != 0 {
			t.Fatalf("others get code %d", out.ErrorCode)
		}
	})
}
