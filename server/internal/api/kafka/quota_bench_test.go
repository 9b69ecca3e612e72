package kafka

import (
	"net"
	"testing"
	"time"

	"github.com/stela-db/stela/server/internal/security/access"
)

// BenchmarkQuota measures a small Produce request without the network and the broker: without quotas, and with one that is not exceeded.
func BenchmarkQuota(b *testing.B) {
	plenty := quotasOf(b, map[access.Quota]float64{{Entity: access.QuotaEntity{User: access.DefaultEntity}, Type: access.ProducerByteRate}: 1e15})
	for name, quotas := range map[string]*access.Quotas{"none": nil, "one": plenty} {
		b.Run(name, func(b *testing.B) {
			s := idle(b, Limits{})
			s.quotas = func() *access.Quotas { return quotas }
			frame := frameOf(keyProduce, 7, 1, emptyProduce())
			conn := &repeated{frame: frame}
			c := newConnection(s, &s.config.Listeners[0], conn)
			defer c.close()
			b.ReportAllocs()
			for b.Loop() {
				size, err := c.reader.size(time.Time{})
				if err == nil {
					err = c.request(size)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// repeated is a connection whose client sends the same bytes all the time, and reads nothing.
type repeated struct {
	net.Conn
	frame []byte
}

func (r *repeated) Read(b []byte) (int, error)       { return copy(b, r.frame), nil }
func (r *repeated) Write(b []byte) (int, error)      { return len(b), nil }
func (r *repeated) SetReadDeadline(time.Time) error  { return nil }
func (r *repeated) SetWriteDeadline(time.Time) error { return nil }
func (r *repeated) Close() error                     { return nil }
func (r *repeated) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
