package coordinator

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// A fakeShard is the only replica of its shard. Proposals are committed in order, when the test says so.
type fakeShard struct {
	t           *testing.T
	index       *index.Index
	coordinator *Coordinator
	proposals   chan proposal
	commits     chan error // the outcome of each proposal
}

type proposal struct {
	commands []byte
	done     func(error)
}

func newFakeShard(t *testing.T) *fakeShard {
	db, err := index.Open(index.Config{FS: vfs.NewMem(), Dir: "index", CacheBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeShard{t: t, index: db, proposals: make(chan proposal, 100), commits: make(chan error, 100)}
	f.coordinator = New(Config{
		Shard: 1, Index: db, Group: f, Metadata: f, CheckSpace: func() error { return nil }, Supports: func(meta.Feature) bool { return true },
		Propose:       func(commands []byte, done func(error)) { f.proposals <- proposal{commands, done} },
		Clock:         clock.New(clock.Config{Node: 1, Nodes: func() []int32 { return []int32{1} }, Transport: f}),
		BrokerConfigs: map[string]string{meta.KeyGroupInitialDelayMs: "3000"},
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f.run(ctx)
	}()
	t.Cleanup(func() {
		f.coordinator.Close()
		cancel()
		<-ended
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}

func (f *fakeShard) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-f.proposals:
			select {
			case <-ctx.Done():
				return
			case err := <-f.commits:
				if err == nil {
					f.replay(p.commands)
				}
				p.done(err)
			}
		}
	}
}

func (f *fakeShard) replay(commands []byte) {
	tail, err := record.ParseFooter(record.AppendFooter(nil, nil, commands, 1))
	if err != nil {
		f.t.Error(err)
		return
	}
	batch := f.index.NewBatch()
	defer batch.Close()
	for command := range tail.Commands() {
		if err := f.coordinator.Replay(batch, command.Body); err != nil {
			f.t.Error(err)
		}
	}
	if err := batch.Commit(); err != nil {
		f.t.Error(err)
	}
}

func (f *fakeShard) Leader() replication.Leadership {
	return replication.Leadership{Node: 1, Term: 1, Local: true}
}

func (f *fakeShard) VerifyLeader(context.Context) error { return nil }

func (f *fakeShard) Barrier(context.Context) error { return nil }

func (f *fakeShard) View() *meta.View { return meta.New(meta.Config{Node: 1, Nodes: 1}).View() }

func (f *fakeShard) NotFoundError(error) error                                          { return apierr.ErrLeaderNotAvailable }
func (f *fakeShard) Handle(uint8, func(context.Context, int32, []byte) ([]byte, error)) {}
func (f *fakeShard) Call(context.Context, int32, uint8, []byte) ([]byte, error) {
	return nil, replication.ErrUnreachable
}

// TestRefusedRecord: when a record is refused, all waiting requests fail, also those without records of their own, and the
// coordinator continues with what is committed.
func TestRefusedRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeShard(t)
		f.coordinator.BecomeLeader(1)
		submit := func(request group.Request) <-chan error {
			outcome := make(chan error, 1)
			go func() {
				_, err := f.coordinator.submit(context.Background(), request)
				outcome <- err
			}()
			synctest.Wait()
			return outcome
		}
		join := submit(&group.Join{ // waits for more members
			Group: "g", ClientID: "c", ProtocolType: "consumer", Protocols: []group.Protocol{{Name: "range"}},
			SessionTimeout: 10 * time.Second, RebalanceTimeout: 10 * time.Second,
		})
		commit := submit(&group.OffsetCommit{Group: "h", Generation: -1, Retention: -1, Topics: []group.CommitTopic{{
			Name: "t", Partitions: []group.CommitPartition{{Offset: 1}},
		}}})
		describe := submit(&group.Describe{Group: "h"}) // its answer depends on the offset
		if len(join)+len(commit)+len(describe) > 0 {
			t.Fatalf("answered before the record was committed: join %d, commit %d, describe %d", len(join), len(commit), len(describe))
		}
		f.commits <- apierr.ErrNotLeader
		for name, outcome := range map[string]<-chan error{"join": join, "commit": commit, "describe": describe} {
			if err := <-outcome; !errors.Is(err, apierr.ErrNotCoordinator) {
				t.Errorf("%s: %v", name, err)
			}
		}
		synctest.Wait()
		if err := <-submit(&group.Describe{Group: "g"}); err != nil {
			t.Errorf("the next leadership: %v", err)
		}
	})
}

// TestCommitOfUnknownTopic: a node that may not know a topic yet does not answer that it is missing, since consumers would stop.
func TestCommitOfUnknownTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeShard(t)
		f.coordinator.BecomeLeader(1)
		response, err := f.coordinator.Handle(t.Context(), &group.OffsetCommit{Group: "g", Generation: -1, Retention: -1, Topics: []group.CommitTopic{{
			Name: "t", Partitions: []group.CommitPartition{{Offset: 1}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		if err := response.(*group.CommitResult).Topics[0].Partitions[0].Err; !errors.Is(err, apierr.ErrLeaderNotAvailable) {
			t.Errorf("error %v", err)
		}
	})
}

func TestLeadershipHoldsResponsesUntilCommit(t *testing.T) {
	r := newLeadership()
	responses := map[uint64]chan group.Reply{}
	for token := range uint64(5) {
		responses[token] = make(chan group.Reply, 1)
		r.addWaiter(token, responses[token])
	}
	given := func() (list []uint64) {
		for token := range uint64(5) {
			select {
			case a := <-responses[token]:
				list = append(list, a.Token)
			default:
			}
		}
		return list
	}
	expect := func(step string, want ...uint64) {
		t.Helper()
		if got := given(); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: %v are answered, wanted %v", step, got, want)
		}
	}
	r.addRound([]group.Reply{{Token: 0}}, 0)
	expect("nothing to wait for", 0)
	first := r.addRound([]group.Reply{{Token: 1}}, 2)
	second := r.addRound([]group.Reply{{Token: 2}}, 1)
	r.addRound([]group.Reply{{Token: 3}}, 0)
	r.completeProposal(second, nil)
	r.completeProposal(first, nil)
	expect("the first is not committed")
	r.completeProposal(first, nil)
	expect("all are", 1, 2, 3)
	third := r.addRound([]group.Reply{{Token: 4}}, 1)
	if !r.completeProposal(third, apierr.ErrTimedOut) || r.completeProposal(third, apierr.ErrTimedOut) {
		t.Error("a leadership fails once")
	}
	if a := <-responses[4]; !errors.Is(a.Err, apierr.ErrCoordinatorNotAvailable) {
		t.Errorf("error %v", a.Err)
	}
	r.removeWaiter(4)
	r.fail(apierr.ErrShuttingDown)
}

func TestGroupConfig(t *testing.T) {
	got := groupConfig(map[string]string{
		meta.KeyGroupMinSessionMs: "1", meta.KeyGroupMaxSessionMs: "2", meta.KeyGroupInitialDelayMs: " 3 ", meta.KeyOffsetsRetentionMinutes: "4",
		meta.KeyOffsetsRetentionCheckMs: "5", meta.KeyOffsetMetadataMaxBytes: "6", meta.KeyGroupMaxSize: "7",
		meta.KeyConsumerSessionMs: "8", meta.KeyConsumerHeartbeatMs: "9", meta.KeyConsumerMaxSize: "10",
	})
	if got.MinSessionTimeout != time.Millisecond || got.MaxSessionTimeout != 2*time.Millisecond || got.InitialRebalanceDelay != 3*time.Millisecond ||
		got.OffsetsRetention != 4*time.Minute || got.RetentionCheckInterval != 5*time.Millisecond || got.MaxOffsetMetadataBytes != 6 || got.MaxMembers != 7 ||
		got.ConsumerSessionTimeout != 8*time.Millisecond || got.ConsumerHeartbeatInterval != 9*time.Millisecond || got.ConsumerMaxMembers != 10 {
		t.Errorf("%+v", got)
	}
}

func TestInitialDelayDefault(t *testing.T) {
	for want, configs := range map[time.Duration]map[string]string{300 * time.Millisecond: nil, 0: {meta.KeyGroupInitialDelayMs: "0"}} {
		if got := groupConfig(configs).InitialRebalanceDelay; got != want {
			t.Errorf("with %v the delay is %v, want %v", configs, got, want)
		}
	}
}
