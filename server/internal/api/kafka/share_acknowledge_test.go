package kafka_test

import (
	"math"
	"testing"
	"time"
)

func TestShareAcknowledgementTypes(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.configure("share.delivery.count.limit=3")
		a, b := s.worker("a"), s.worker("b")
		a.take(100, "0-9#1")
		s.code("one type for each offset", a.acknowledge(
			acks(0, 5, ackAccept, ackReject, ackGap, ackRelease, ackRelease, ackAccept), acks(7, 8, ackRelease),
		), 0)
		s.expectStart("workers", "jobs", 3)
		b.take(100, "3-4#2 7-8#2")
		b.take(100, "3-3#3", acks(3, 3, ackRelease), acks(4, 4, ackAccept), acks(7, 8, ackReject))
		b.take(100, "", acks(3, 3, ackRelease))
		s.expectStart("workers", "jobs", 6)
		s.code("the rest", a.acknowledge(acks(6, 6, ackAccept), acks(9, 9, ackAccept)), 0)
		s.expectStart("workers", "jobs", 10)
	})
}

func TestShareLocksExpireUnlessRenewed(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.configure("share.record.lock.duration.ms=2000")
		a, b := s.worker("a"), s.worker("b")
		a.take(100, "0-9#1")
		start := time.Now()
		time.Sleep(1500 * time.Millisecond)
		renewed := a.renew(0, 4)
		s.check("renew", shareAcknowledgeCode(renewed) == 0 && renewed.AcquisitionLockTimeoutMillis == 2000, renewed)
		b.expectLocks(b.fetch(b.waitingRequest(time.Minute)), "5-9#2")
		s.check("the locks last for 2 s", time.Since(start).Round(100*time.Millisecond) == 2*time.Second, time.Since(start))
		s.code("accept too late", a.acknowledge(acks(5, 9, ackAccept)), invalidRecordState)
		s.code("renew too late", shareAcknowledgeCode(a.renew(5, 9)), invalidRecordState)
		s.code("accept after renewing", a.acknowledge(acks(0, 4, ackAccept)), 0)

		s.configure("share.renew.acknowledge.enable=false")
		s.code("renew where that is off", shareAcknowledgeCode(b.renew(5, 9)), invalidRecordState)
		s.code("accept all the same", b.acknowledge(acks(5, 9, ackAccept)), 0)
	})
}

func TestAcknowledgingWithoutTheLock(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		a, b := s.worker("a"), s.worker("b")
		a.take(3, "0-2#1")
		b.take(3, "3-5#1")
		for _, kind := range []int8{ackAccept, ackRelease, ackReject} {
			s.code("another member's record", a.acknowledge(acks(3, 3, kind)), invalidRecordState)
			s.code("a record that was not delivered", a.acknowledge(acks(6, 6, kind)), invalidRecordState)
			s.code("beyond the end", a.acknowledge(acks(1000, 1000, kind)), invalidRecordState)
		}
		s.code("a gap", a.acknowledge(acks(3, 9, ackGap)), 0)
		s.code("partly its own", a.acknowledge(acks(0, 4, ackAccept)), invalidRecordState)
		s.expectStart("workers", "jobs", 3)

		// In a fetch, the error of the acknowledgements does not hold back the records.
		p := sharedPartition(a.fetch(a.fetchRequest(100, acks(0, 0, ackAccept))))
		s.check("fetch", p.AcknowledgeErrorCode == invalidRecordState && p.ErrorCode == 0 && len(p.AcquiredRecords) == 1, p)
		s.check("the records of the fetch", p.AcquiredRecords[0].FirstOffset == 6, p.AcquiredRecords)
		s.code("the holder", b.acknowledge(acks(3, 5, ackAccept)), 0)
	})
}

func TestMalformedAcknowledgementsChangeNothing(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		w := s.worker("a")
		w.take(100, "0-9#1")
		for name, wrong := range map[string]shareAck{
			"reversed":         acks(5, 4, ackAccept),
			"overlapping":      acks(1, 4, ackAccept),
			"negative":         acks(-1, 4, ackAccept),
			"endless":          acks(4, math.MaxInt64, ackAccept),
			"no type":          acks(4, 4),
			"too few types":    acks(4, 6, ackAccept, ackAccept),
			"too many types":   acks(4, 4, ackAccept, ackAccept),
			"an unknown type":  acks(4, 4, ackRenew+1),
			"a negative type":  acks(4, 4, -1),
			"an undue renewal": acks(4, 4, ackRenew),
		} {
			s.code(name, w.acknowledge(acks(0, 2, ackAccept), wrong), invalidRequest)
		}
		s.code("all locks are left", w.acknowledge(acks(0, 9, ackAccept)), 0)
	})
}
