package kafka_test

import (
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareWorkers starts the share group "alice" at the end of her topic, and returns members that use
// the connections.
func (r *revocationTest) shareWorkers(first, second net.Conn) (_, _ *shareWorker) {
	r.Helper()
	admin := &apiTest{TB: r.T, conn: r.admin}
	admin.startQueue("alice", "alice", 10)
	id := roundTrip(r, r.admin, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("alice")}}}).(*kmsg.MetadataResponse).Topics[0].TopicID
	on := func(conn net.Conn) *shareWorker {
		return (&apiTest{TB: r.T, conn: conn, version: 2, topicID: id}).shareWorker("alice", "m")
	}
	return on(first), on(second)
}

func TestRevokedACLEndsWaitingShareFetch(t *testing.T) {
	for _, denied := range []permission{readTopic, readGroup} {
		for name, produces := range map[string]bool{"without records": false, "with a new record": true} {
			runRevocationTest(t, denied.resource.String()+" "+name, func(r *revocationTest) {
				alice, admin := r.shareWorkers(r.as("alice"), r.admin)
				finish := alice.begin(alice.waitingRequest(time.Minute))
				setACLs(r, r.admin, "alice", everything, []permission{denied})
				if produces {
					r.produce()
				}
				r.expectAnswerInTime(alice.conn)
				p := sharedPartition(finish())
				alice.check("no records", len(p.Records) == 0 && len(p.AcquiredRecords) == 0, p)
				// Java's consumer throws IllegalStateException for a group's error in a partition.
				alice.check("a code that a partition can have", p.ErrorCode == 0 || p.ErrorCode == noTopic && denied == readTopic, p.ErrorCode)
				alice.code("the next fetch", shareFetchCode(alice.fetch(alice.fetchRequest(1))), denied.refusal)
				if produces {
					admin.take(100, "10-10#1")
				}
			})
		}
	}
}

func TestShareSessionBelongsToItsUser(t *testing.T) {
	runRevocationTest(t, "the same member id", func(r *revocationTest) {
		alice, admin := r.shareWorkers(r.as("alice"), r.admin)
		r.produce()
		alice.take(100, "10-10#1")
		admin.epoch = alice.epoch
		admin.code("continue another user's session", admin.acknowledge(acks(10, 10, ackAccept)), noShareSession)
		admin.epoch = 0
		admin.take(100, "")
		alice.code("accept", alice.acknowledge(acks(10, 10, ackAccept)), 0)
	})
}

func TestRevokedLoginReleasesLocks(t *testing.T) {
	runRevocationTest(t, "user deleted", func(r *revocationTest) {
		alice, admin := r.shareWorkers(r.as("alice"), r.admin)
		r.produce()
		alice.take(100, "10-10#1")
		r.deleteUser("alice")
		admin.expectLocks(admin.fetch(admin.waitingRequest(revocationTime)), "10-10#2")
	})
}
