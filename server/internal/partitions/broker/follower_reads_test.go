package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/tier"
)

// A rackTest has three nodes in three racks, a topic "t", and a consumer in the rack of a follower.
type rackTest struct {
	*testCluster

	lead, near *testNode
	request    FetchRequest
	epoch      int32
	syncTime   [4]atomic.Int64 // of each node's log
}

func newRackTest(t *testing.T, tune func(*testConfig), configs ...string) *rackTest {
	r := &rackTest{}
	r.testCluster = newTestCluster(t, 3, func(config *testConfig) {
		config.settings.BrokerConfigs = map[string]string{meta.KeyBrokerRack: fmt.Sprint("rack-", config.node)}
		config.disk, config.hang = slowSyncs(&r.syncTime[config.node]), time.Hour
		if tune != nil {
			tune(config)
		}
	})
	r.create("t", 1, configs...)
	r.pass(time.Minute) // The balancer settles.
	r.lead = r.leader("t", 0)
	r.near = r.nodes[r.lead.id%3+1]
	_, r.epoch = r.lead.ShardLeader(1)
	r.request = FetchRequest{Rack: fmt.Sprint("rack-", r.near.id), Listener: "PLAINTEXT", MinBytes: 1, MaxBytes: 1 << 20}
	return r
}

// withFollower runs a test once the leader has one record and sends the consumer to the follower.
func withFollower(t *testing.T, test func(*testing.T, *rackTest)) {
	bubble.Test(t, func(t *testing.T) {
		r := newRackTest(t, nil)
		<-r.write()
		r.awaitRedirect(r.near.id)
		test(t, r)
	})
}

func (r *rackTest) pass(d time.Duration) { _ = sleep.For(context.Background(), d) }

func (r *rackTest) write() <-chan ProduceResult {
	return r.lead.send(r.lead.partition("t", 0), testBatch{values: []string{"x"}})
}

func (r *rackTest) fetch(n *testNode, offset record.Offset, wait time.Duration) FetchedPartition {
	request := r.request
	request.MaxWait = wait
	request.Partitions = []FetchPartition{{Partition: n.partition("t", 0), Offset: offset, MaxBytes: 1 << 20, LeaderEpoch: r.epoch}}
	result := n.Fetch(r.t.Context(), &request)
	defer result.Release()
	return result.Partitions[0]
}

func (r *rackTest) want(got FetchedPartition, records int64, replica int32, err error) {
	r.t.Helper()
	if got.Records != records || got.ReadReplica != replica || !errors.Is(got.Err, err) {
		r.t.Errorf("got %d records, replica %d and error %v, want %d, %d and %v", got.Records, got.ReadReplica, got.Err, records, replica, err)
	}
}

func (r *rackTest) awaitRedirect(node int32) {
	r.t.Helper()
	r.eventually("the leader's choice", func() error {
		if got := r.fetch(r.lead, 0, 0); got.ReadReplica != node || got.Err != nil {
			return errors.Join(got.Err, fmt.Errorf("got node %d, want %d", got.ReadReplica, node))
		}
		return nil
	})
}

func TestFollowerServesItsRack(t *testing.T) {
	withFollower(t, func(t *testing.T, r *rackTest) {
		began := time.Now()
		r.want(r.fetch(r.lead, 1, time.Minute), 0, r.near.id, nil)
		r.want(r.fetch(r.near, 0, time.Minute), 1, 0, nil)
		time.AfterFunc(30*time.Second, func() { r.write() }) // after the first watch of commits has ended
		r.want(r.fetch(r.near, 1, time.Minute), 1, 0, nil)
		if late := time.Since(began) - 30*time.Second; late > 10*time.Millisecond {
			t.Errorf("the record came %v late in virtual time", late)
		}
		r.want(r.fetch(r.nodes[r.near.id%3+1], 0, 0), 0, r.lead.id, apierr.ErrNotLeader)
		r.request.Rack = ""
		r.want(r.fetch(r.near, 0, 0), 0, 0, apierr.ErrNotLeader)
	})
}

func TestFollowerIsNotUsed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		selector := ""
		r := newRackTest(t, func(c *testConfig) { c.settings.BrokerConfigs[meta.KeyReplicaSelector] = selector })
		<-r.write()
		near := r.request
		for _, request := range []FetchRequest{
			{Listener: near.Listener},
			{Rack: "elsewhere", Listener: near.Listener},
			{Rack: fmt.Sprint("rack-", r.lead.id), Listener: near.Listener},
			{Rack: near.Rack, Listener: "OTHER"},
		} {
			r.request = request
			r.want(r.fetch(r.lead, 0, 0), 1, 0, nil)
			if r.pass(leaseTime); r.near.shard(1).holdsLease() {
				t.Errorf("%+v started a lease", request)
			}
		}
		r.near.stop()
		selector, r.request = "LeaderSelector", near
		r.near.start()
		for range 5 {
			r.want(r.fetch(r.lead, 0, 0), 1, 0, nil)
			r.pass(leaseTime)
		}
	})
}

func TestFollowerAndOffsetsOutOfRange(t *testing.T) {
	withFollower(t, func(t *testing.T, r *rackTest) {
		r.want(r.fetch(r.near, 2, time.Second), 0, r.lead.id, ErrOffsetNotAvailable)
		r.want(r.fetch(r.lead, 2, 0), 0, 0, apierr.ErrOffsetOutOfRange)
		time.AfterFunc(time.Second, func() { <-r.write(); r.write() })
		r.want(r.fetch(r.near, 2, time.Minute), 1, 0, nil)
		r.pass(time.Second)
		if _, err := r.lead.DeleteRecords(t.Context(), r.lead.partition("t", 0), 2); err != nil {
			t.Fatal(err)
		}
		r.pass(time.Second)
		r.want(r.fetch(r.near, 0, 0), 0, 0, apierr.ErrOffsetOutOfRange)
		r.want(r.fetch(r.lead, 0, 0), 0, 0, apierr.ErrOffsetOutOfRange)
	})
}

// A follower may apply a record first. Here a slow disk delays the leader, and the consumer claims to have the record.
func TestFollowerAheadOfLeader(t *testing.T) {
	withFollower(t, func(t *testing.T, r *rackTest) {
		r.syncTime[r.lead.id].Store(int64(250 * time.Millisecond))
		defer r.syncTime[r.lead.id].Store(0)
		r.write()
		r.pass(10 * time.Millisecond)
		p := r.lead.partition("t", 0)
		if end, err := p.HighWatermark(); end != 1 {
			t.Fatalf("the leader is at %d (%v), want it at 1", end, err)
		}
		fetched := make(chan error)
		go func() { fetched <- r.fetch(r.lead, 2, 0).Err }()
		end, err := r.lead.OffsetForLeaderEpoch(t.Context(), nil, p, r.epoch, r.epoch)
		if err := errors.Join(err, <-fetched); err != nil || end.EndOffset != 2 {
			t.Errorf("the epoch ends at %d (%v), want 2", end.EndOffset, err)
		}
	})
}

func TestFollowerSendsConsumersBack(t *testing.T) {
	for name, fault := range map[string]func(*rackTest){
		"lagging": func(r *rackTest) { r.syncTime[r.near.id].Store(int64(10 * time.Second)) },
		"isolated": func(r *rackTest) {
			for id := range r.nodes {
				r.pipes.Block(fmt.Sprint("n", id), fmt.Sprint("n", r.near.id))
				r.pipes.Block(fmt.Sprint("n", r.near.id), fmt.Sprint("n", id))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(_ *testing.T, r *rackTest) {
				fault(r)
				<-r.write()
				r.want(r.fetch(r.near, 1, time.Minute), 0, r.lead.id, apierr.ErrNotLeader)
				r.want(r.fetch(r.lead, 1, 0), 1, 0, nil)
				r.syncTime[r.near.id].Store(0)
				r.pipes.UnblockAll()
				r.awaitRedirect(r.near.id)
			})
		})
	}
}

// onReserve is a FetchMemory that runs in the middle of a read.
type onReserve func()

func (f onReserve) Reserve(int) bool { f(); return true }
func (onReserve) GiveBack()          {}

func TestFollowerWithholdsReadsDuringRestore(t *testing.T) {
	withFollower(t, func(_ *testing.T, r *rackTest) {
		restores := &r.near.shard(1).machine.restores
		r.request.Memory = onReserve(func() { restores.Or(1) })
		r.want(r.fetch(r.near, 0, 0), 0, 0, errRestoring)
		r.request.Memory = nil
		r.want(r.fetch(r.near, 7, 0), 0, 0, errRestoring)
		r.pass(leaseTime)
		r.want(r.fetch(r.near, 0, 0), 0, r.lead.id, apierr.ErrNotLeader)
		r.want(r.fetch(r.lead, 0, 0), 1, 0, nil)
		restores.Add(1)
		r.awaitRedirect(r.near.id)
	})
}

func TestFollowerChecksLeaderEpoch(t *testing.T) {
	withFollower(t, func(_ *testing.T, r *rackTest) {
		for _, r.epoch = range []int32{r.epoch - 1, r.epoch + 1} {
			r.want(r.fetch(r.near, 0, 0), 0, 0, apierr.ErrNotLeader)
		}
		r.epoch = -1
		r.want(r.fetch(r.near, 0, 0), 1, 0, nil)
	})
}

func TestFollowerLossRaisesEpochOnce(t *testing.T) {
	withFollower(t, func(t *testing.T, r *rackTest) {
		r.near.crash()
		r.awaitRedirect(0)
		before := r.epoch
		r.pass(recallAfter + leaseTime)
		if _, epoch := r.lead.ShardLeader(1); epoch <= before {
			t.Errorf("the epoch is still %d", epoch)
		}
		r.pass(2 * time.Minute) // The balancer may hand the shard back.
		_, r.epoch = r.lead.ShardLeader(1)
		for range 2 {
			r.want(r.fetch(r.leader("t", 0), 0, 0), 1, 0, nil)
			r.pass(4 * recallAfter)
		}
	})
}

func TestFollowerReadsCommitted(t *testing.T) {
	withFollower(t, func(t *testing.T, r *rackTest) {
		r.request.Committed = true
		producer := r.initTransactions("id")
		producer.write("t", 0, "aborted")
		got := r.fetch(r.near, 1, time.Second)
		if r.want(got, 0, 0, nil); got.StableOffset != 1 || got.HighWatermark != 2 {
			t.Errorf("with an open transaction: got %+v", got)
		}
		producer.end(false)
		synctest.Wait()
		if got = r.fetch(r.near, 1, time.Minute); len(got.Aborted) != 1 || got.Aborted[0].First != 1 {
			t.Errorf("after the abort: got %+v", got)
		}
	})
}

func TestFollowerReadsColdRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := newRackTest(t, func(c *testConfig) {
			c.settings.Tier = tier.Settings{Store: blob.Directory(dir), MarkInterval: time.Second}
		}, "remote.storage.enable", "true", "local.retention.ms", "0", "segment.ms", "1000")
		c := &tieredCluster{testCluster: r.testCluster, dir: dir}
		c.write(1, time.Now().UnixMilli())
		c.awaitCold()
		r.awaitRedirect(r.near.id)
		r.want(r.fetch(r.near, 0, time.Minute), 1, 0, nil)

		// A follower that cannot read a slice leaves its consumers to the leader.
		c.write(1, time.Now().UnixMilli())
		c.awaitCold()
		path := c.objects()[1]
		if err := os.Rename(path, dir+"/away"); err != nil {
			t.Fatal(err)
		}
		r.want(r.fetch(r.near, 1, time.Minute), 0, 0, apierr.ErrStorage)
		if err := os.Rename(dir+"/away", path); err != nil {
			t.Fatal(err)
		}
		r.pass(leaseTime)
		r.want(r.fetch(r.near, 1, 0), 0, r.lead.id, apierr.ErrNotLeader)
		r.want(r.fetch(r.lead, 1, time.Minute), 1, 0, nil)
	})
}
