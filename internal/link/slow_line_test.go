package link

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A slowConn receives 100 kB per second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(into []byte) (int, error) {
	n, err := c.Conn.Read(into[:min(len(into), 10_000)])
	time.Sleep(time.Duration(n) * 10 * time.Microsecond)
	return n, err
}

func TestSlowLine(t *testing.T) {
	for name, test := range map[string]struct {
		batches, size int
		mayStall      bool
	}{"a backlog": {50, 100_000, false}, "a batch that takes 20 seconds": {1, 2_000_000, true}} {
		t.Run(name, func(t *testing.T) {
			testMove(t, func(m *move) {
				m.from.create("orders", "max.message.bytes=3000000")
				producer := m.from.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(3_000_000))
				for range test.batches {
					check(m.T, producer.ProduceSync(m.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, test.size)}).FirstErr())
				}
				m.from.options = []kgo.Opt{kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
					conn, err := m.from.nodes.Pipes.Host("client").Dial(ctx, address)
					return slowConn{conn}, err
				})}
				m.Cleanup(settle) // A connection may still be in its sleep when the link ends.
				l := m.start()
				for range 30 {
					if settle(); !test.mayStall {
						m.wantProgress(l, Copying)
					}
				}
				if end := m.to.describe("orders").partition(0).end; end != int64(test.batches) {
					m.Errorf("the copy has %d of %d records after 90 seconds", end, test.batches)
				}
			})
		})
	}
}
