package kafka_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestShareSessionEpochs(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		w := s.worker("a")
		fetchAt := func(epoch int32, batches ...shareAck) int16 {
			w.epoch = epoch
			return w.fetch(w.fetchRequest(0, batches...)).ErrorCode
		}
		s.code("continue without a session", fetchAt(1), noShareSession)
		s.code("close without a session", fetchAt(-1), noShareSession)
		w.epoch = 0
		w.take(2, "0-1#1")
		s.code("skip an epoch", fetchAt(2), wrongShareEpoch)
		s.code("a negative epoch", fetchAt(-2), wrongShareEpoch)
		s.code("open with acknowledgements", fetchAt(0, acks(0, 0, ackAccept)), invalidRequest)

		// The rejected requests have changed nothing, and both kinds of request count the same epoch.
		w.epoch = 1
		s.code("acknowledge", w.acknowledge(acks(0, 0, ackAccept)), 0)
		s.code("repeat an epoch", fetchAt(1), wrongShareEpoch)
		w.take(1, "2-2#1")

		w.epoch = 0
		w.take(3, "1-2#2 3-3#1")
		s.code("close", fetchAt(-1), 0)
		s.code("continue after closing", fetchAt(1), noShareSession)
		s.worker("b").take(3, "1-2#3 3-3#2")

		for _, omit := range []func(*kmsg.ShareFetchRequest){
			func(in *kmsg.ShareFetchRequest) { in.GroupID = nil },
			func(in *kmsg.ShareFetchRequest) { in.MemberID = nil },
		} {
			w.epoch = 0
			in := w.fetchRequest(1)
			omit(in)
			s.code("a null id", w.fetch(in).ErrorCode, invalidRequest)
		}
	})
}

func TestShareSessionRemembersPartitions(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		w := s.worker("a")
		unnamed := func(forgotten ...int32) *kmsg.ShareFetchResponse {
			in := w.fetchRequest(1)
			in.Topics, in.ForgottenTopicsData = nil, []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: s.topicID, Partitions: forgotten}}
			return w.fetch(in)
		}
		w.take(1, "0-0#1")
		w.expectLocks(unnamed(), "1-1#1")
		w.expectLocks(unnamed(0), "")
		s.code("acknowledge in a forgotten partition", w.acknowledge(acks(0, 1, ackAccept)), 0)
		w.expectLocks(unnamed(), "")
		w.take(1, "2-2#1")
	})
}

func TestShareSessionLimit(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		a, b, c := s.worker("a"), s.worker("b"), s.worker("c")
		open := func(w *shareWorker) int16 {
			w.epoch = 0
			return w.fetch(w.fetchRequest(0)).ErrorCode
		}
		s.code("the first", open(a), 0)
		s.code("the second", open(b), 0)
		s.code("one too many", open(c), shareSessionLimit)
		s.code("a member replaces its own", open(a), 0)
		a.epoch = -1
		s.code("close", a.acknowledge(), 0)
		s.code("after one was closed", open(c), 0)
		s.code("one too many again", open(a), shareSessionLimit)
		b.disconnect()
		s.code("after a connection ended", open(a), 0)
	}, func(c *server.Config) { c.BrokerConfigs[meta.KeyMaxShareSessions] = "2" })
}

func TestClosedConnectionReleasesLocks(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		a, b := s.worker("a"), s.worker("b")
		a.take(100, "0-9#1")

		// Another connection may use the session, which does not end with that connection.
		second := s.worker("a")
		second.epoch = a.epoch
		s.code("accept on another connection", second.acknowledge(acks(0, 3, ackAccept)), 0)
		second.disconnect()
		b.take(100, "")

		start, finish := time.Now(), b.begin(b.waitingRequest(time.Minute))
		a.disconnect()
		b.expectLocks(finish(), "4-9#2")
		s.check("the waiting fetch is woken", time.Since(start) < 100*time.Millisecond, time.Since(start))
	})
}

// A client may reconnect before the node has noticed that its earlier connection is gone.
func TestEarlierConnectionLeavesNewShareSessionAlone(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		earlier, later := s.worker("a"), s.worker("a")
		earlier.take(100, "0-9#1")
		later.take(100, "0-9#2")
		earlier.disconnect()
		s.code("accept", later.acknowledge(acks(0, 9, ackAccept)), 0)
	})
}

func TestFetchOfClosedShareSessionTakesNothing(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.startQueue("workers", "jobs", 10)
		fetching, closing := s.worker("a"), s.worker("a")
		finish := fetching.begin(fetching.waitingRequest(time.Minute))
		closing.epoch = -1
		s.code("close", closing.acknowledge(), 0)
		s.store("jobs", batch(s, 1000, "late"))
		p := sharedPartition(finish())
		s.check("no records", len(p.AcquiredRecords) == 0 && len(p.Records) == 0, p)
		s.worker("b").take(100, "10-10#1")
	})
}
