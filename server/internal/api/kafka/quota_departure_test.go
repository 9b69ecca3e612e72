package kafka_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestRequestsAroundAThrottle exceeds a quota by a minute, and checks what becomes of the next request.
func TestRequestsAroundAThrottle(t *testing.T) {
	const rate, patience = 1000, 10 * time.Second
	for name, c := range map[string]struct {
		firstAcks, nextAcks int16
		fetches             bool // The first request is a Fetch, which mutes the connection.
		newConnection       bool
		leaves              bool // The client gives up after its patience.
		stored              int64
	}{
		"a new connection does not wait":                {firstAcks: -1, nextAcks: -1, newConnection: true, stored: 1},
		"a throttle without a response delays no reply": {firstAcks: 0, nextAcks: -1, stored: 1},
		"a request whose client has left is dropped":    {firstAcks: -1, nextAcks: -1, leaves: true},
		"also on a muted connection":                    {fetches: true, nextAcks: 1, leaves: true},
		"a client without acks need not stay":           {firstAcks: 0, nextAcks: 0, leaves: true, stored: 1},
	} {
		t.Run(name, func(t *testing.T) {
			runShareTest(t, func(s *shareTest) {
				large := batch(s, 1000, strings.Repeat("v", 70*rate))
				s.topic("payments")
				s.store("jobs", large)
				limit := &kmsg.AlterClientQuotasRequest{}
				limit.Entries = append(limit.Entries,
					quotaEntry("client-id", new("test"), setQuota("producer_byte_rate", rate), setQuota("consumer_byte_rate", rate)))
				roundTrip(s, s.conn, limit)
				produce := func(conn net.Conn, topic string, records []byte, acks int16, awaits bool) {
					in := produceRequest(7, topic, records)
					in.Acks = acks
					if err := write(conn, in); err != nil {
						s.Fatal(err)
					}
					if awaits && acks != 0 {
						s.code("produce", read(s, conn, in).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, 0)
					}
				}
				conn := s.dial()
				if c.fetches {
					roundTrip(s, conn, s.fetchVersion(11, "jobs", 10, func(in *kmsg.FetchRequest) { in.MaxBytes = 1 << 20 }))
				} else {
					produce(conn, "jobs", large, c.firstAcks, true)
				}
				if c.newConnection {
					_ = conn.Close()
					time.Sleep(time.Second)
					conn = s.dial()
				}
				start := time.Now()
				produce(conn, "payments", batch(s, 1000, "pay"), c.nextAcks, !c.leaves)
				if waited := time.Since(start); waited > time.Second {
					s.Errorf("the request waited for %s", waited)
				}
				time.Sleep(patience)
				_ = conn.Close()
				time.Sleep(2 * time.Minute)
				if stored := s.listOffset("payments", -1).Offset - 10; stored != c.stored {
					s.Errorf("%d records were stored, want %d", stored, c.stored)
				}
			})
		})
	}
}

// TestAbandonedChangeOnAMutedConnection: the client has been told that its request failed, so it must have no effect.
func TestAbandonedChangeOnAMutedConnection(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		limit := &kmsg.AlterClientQuotasRequest{}
		limit.Entries = append(limit.Entries, quotaEntry("client-id", new("test"), setQuota("controller_mutation_rate", 1)))
		roundTrip(s, s.conn, limit)
		create := func(name string) *kmsg.CreateTopicsRequest {
			return &kmsg.CreateTopicsRequest{
				Version: 5, TimeoutMillis: 60_000,
				Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 30, ReplicationFactor: 1}},
			}
		}
		conn := s.dial()
		roundTrip(s, conn, create("first"))
		if err := write(conn, create("abandoned")); err != nil {
			s.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		_ = conn.Close()
		time.Sleep(time.Minute)
		if s.listOffset("abandoned", -1).ErrorCode == 0 {
			s.Error("the topic was created")
		}
	})
}
