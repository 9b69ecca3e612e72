package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

func (s *shard) newTransactionCoordinator() *transaction.Coordinator {
	b := s.broker
	return transaction.New(transaction.Config{
		Shard: s.id, Index: b.config.Index, Propose: s.propose, VerifyLeader: s.group.VerifyLeader,
		NewProducerID: func(ctx context.Context) (int64, error) {
			id, _, err := b.controller.InitProducerID(ctx)
			return id, err
		},
		End: b.endEverywhere, Now: b.clock.Now, Passed: b.clock.LowerBound, KeepsIDs: func() bool { return b.View().IsRetentionPaused() },
		MaxTimeout: b.config.Limits.MaxTransactionTimeout, Expiry: b.config.Limits.TransactionalIDExpiry, Logger: b.logger,
	})
}

// Transactions returns the coordinator of a transactional id. If that is on another node, its requests fail with ErrNotCoordinator.
func (b *Broker) Transactions(id string) (*transaction.Coordinator, error) {
	s := b.groupShard(id)
	if s == nil {
		return nil, apierr.ErrCoordinatorNotAvailable
	}
	return s.transactions, nil
}

// ListTransactions returns all transactional ids that this node coordinates, sorted. The error is
// ErrCoordinatorNotAvailable while some ids have no coordinator.
func (b *Broker) ListTransactions() ([]transaction.Listed, error) {
	var all []transaction.Listed
	for _, s := range b.dataShards() {
		if listed, err := s.transactions.List(); err == nil {
			all = append(all, listed...)
		} else if err := s.checkRemoteCoordinator(); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b transaction.Listed) int { return strings.Compare(a.ID, b.ID) })
	return all, nil
}

// askCoordinator asks the coordinator of a transactional id, on whichever node it is, once.
func (b *Broker) askCoordinator(ctx context.Context, id string, producer transaction.Producer, members transaction.Members, joins bool) (uint64, error) {
	node, ok := b.Coordinator(id)
	if !ok {
		return 0, apierr.ErrCoordinatorNotAvailable
	}
	if node == b.config.Node {
		return b.joinLocal(ctx, id, producer, members, joins)
	}
	var w rpc.Writer
	w.Bytes([]byte(id))
	w.Producer(producer)
	w.Bool(joins)
	w.Members(members)
	w.Timeout(ctx)
	r, err := rpc.Call(ctx, b.config.Replication, node, kinds.CallJoinTransaction, w)
	if errors.Is(err, apierr.ErrLeaderNotAvailable) {
		return 0, fmt.Errorf("node %d cannot be reached: %w", node, apierr.ErrCoordinatorNotAvailable)
	}
	if err != nil {
		return 0, err
	}
	if number := r.Int(); !r.Invalid {
		return uint64(number), nil
	}
	return 0, fmt.Errorf("malformed response from node %d: %w", node, apierr.ErrCoordinatorNotAvailable)
}

func (b *Broker) joinLocal(ctx context.Context, id string, producer transaction.Producer, members transaction.Members, joins bool) (uint64, error) {
	coordinator, err := b.Transactions(id)
	if err != nil {
		return 0, err
	}
	if joins {
		return coordinator.Add(ctx, id, producer, members)
	}
	return coordinator.Verify(ctx, id, producer, members)
}

func (b *Broker) handleJoinTransaction(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, producer, joins := string(r.Bytes()), r.Producer(), r.Bool()
	members, wait := r.Members(), r.Timeout()
	if r.Invalid {
		return fmt.Errorf("malformed request about a transaction: %w", apierr.ErrInvalidRequest)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	number, err := b.joinLocal(ctx, id, producer, members, joins)
	if err != nil {
		return err
	}
	w.Int(int64(number))
	return nil
}

// An endRequest ends a transaction in partitions and groups that one node leads. Sent twice, it changes nothing more.
type endRequest struct {
	producer         transaction.Producer // of the markers
	number           uint64               // of the transaction; 0 for whichever the producer has
	commit           bool
	coordinatorEpoch int32
	members          transaction.Members
}

// endEverywhere ends a transaction in all its partitions and groups. An error says that some are left.
func (b *Broker) endEverywhere(ctx context.Context, id string, s *transaction.State) error {
	requests := map[int32]*endRequest{} // by node
	to := func(leader int32) *endRequest {
		r := requests[leader]
		if r == nil {
			r = &endRequest{producer: s.Marker, number: s.Number, commit: s.Phase.Committed()}
			if coordinator := b.groupShard(id); coordinator != nil {
				r.coordinatorEpoch = coordinator.group.Leader().Term.Epoch()
			}
			requests[leader] = r
		}
		return r
	}
	view := b.View()
	for _, p := range s.Partitions {
		if view.IsDeleted(p) {
			continue
		}
		leader, _ := b.Leader(p)
		if leader < 0 {
			return fmt.Errorf("partition %d: %w", p, apierr.ErrLeaderNotAvailable)
		}
		r := to(leader)
		r.members.Partitions = append(r.members.Partitions, p)
	}
	for _, g := range s.Groups {
		leader, ok := b.Coordinator(g)
		if !ok {
			return fmt.Errorf("group %s: %w", g, apierr.ErrCoordinatorNotAvailable)
		}
		r := to(leader)
		r.members.Groups = append(r.members.Groups, g)
	}
	outcomes := make(chan error, len(requests))
	for node, r := range requests {
		go func() { outcomes <- b.endOn(ctx, node, r) }() // ends with ctx at the latest
	}
	var failed error
	for range requests {
		failed = cmp.Or(failed, <-outcomes)
	}
	return failed
}

// endOn ends a transaction in what a node leads.
func (b *Broker) endOn(ctx context.Context, node int32, r *endRequest) error {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	if node == b.config.Node {
		return b.endLocal(ctx, r)
	}
	var w rpc.Writer
	w.Producer(r.producer)
	w.Int(int64(r.number))
	w.Bool(r.commit)
	w.Int(int64(r.coordinatorEpoch))
	w.Members(r.members)
	w.Timeout(ctx)
	_, err := rpc.Call(ctx, b.config.Replication, node, kinds.CallEndTransaction, w)
	return err
}

func (b *Broker) handleEndTransaction(ctx context.Context, r *rpc.Reader, _ *rpc.Writer) error {
	end := endRequest{producer: r.Producer(), number: uint64(r.Int()), commit: r.Bool(), coordinatorEpoch: int32(r.Int()), members: r.Members()}
	wait := r.Timeout()
	if r.Invalid {
		return fmt.Errorf("malformed end of a transaction: %w", apierr.ErrInvalidRequest)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return b.endLocal(ctx, &end)
}

// endLocal ends a transaction in partitions and groups that this node leads.
func (b *Broker) endLocal(ctx context.Context, r *endRequest) error {
	var failed error
	var groups sync.WaitGroup
	outcomes := make([]error, len(r.members.Groups))
	for i, g := range r.members.Groups {
		groups.Go(func() {
			_, outcomes[i] = b.Group(ctx, g, &group.EndTransaction{Group: g, ProducerID: r.producer.ID, Transaction: r.number, Commit: r.commit})
		})
	}
	for _, err := range b.WriteMarkers(ctx, r.producer, r.number, r.commit, r.coordinatorEpoch, r.members.Partitions) {
		if !errors.Is(err, apierr.ErrUnknownTopicOrPartition) { // deleted meanwhile
			failed = cmp.Or(failed, err)
		}
	}
	groups.Wait()
	return cmp.Or(failed, errors.Join(outcomes...))
}

// WriteMarkers writes the markers that end a producer's transaction in partitions that this node leads, and returns the outcome for each.
// Number 0 stands for whichever transaction the producer has there.
func (b *Broker) WriteMarkers(ctx context.Context, producer transaction.Producer, number uint64, commit bool, coordinatorEpoch int32, partitions []record.Partition) []error {
	type outcome struct {
		i   int
		err error
	}
	outcomes, errs := make(chan outcome, len(partitions)), make([]error, len(partitions))
	pending := 0
	for i, id := range partitions {
		p, err := b.lookupPartition(id)
		if err == nil {
			err = b.writeMarker(p, &producers.Boundary{
				Partition: id, ID: producer.ID, Epoch: producer.Epoch, Number: number, Committed: commit,
			}, coordinatorEpoch, func(r ProduceResult) { outcomes <- outcome{i, r.Err} })
		}
		if errs[i] = err; err == nil {
			pending++
		}
	}
	for ; pending > 0; pending-- {
		select {
		case o := <-outcomes:
			errs[o.i] = o.err
		case <-ctx.Done():
			for i := range errs { // of those that have an outcome already, the caller asks again
				errs[i] = cmp.Or(errs[i], fmt.Errorf("%w: %w", apierr.ErrTimedOut, ctx.Err()))
			}
			return errs
		}
	}
	return errs
}

func (b *Broker) writeMarker(p *Partition, marker *producers.Boundary, coordinatorEpoch int32, done ReceiverFunc) error {
	batch, err := record.AppendMarker(nil, marker.ID, marker.Epoch, marker.Committed, coordinatorEpoch, b.clock.Now().UnixMilli())
	if err != nil {
		return err
	}
	f := b.config.Pool.Get(len(batch))
	copy(f.Bytes(), batch)
	p.state.shard.enqueue([]sequencerItem{{
		state: p.state, batch: record.Batch(f.Bytes()), frame: f, marker: marker, receiver: done, bytes: int64(len(batch)),
		result: ProduceResult{LogAppendTime: -1},
	}})
	return nil
}

// CommitInTransaction commits offsets of a group in a producer's transaction. With joins, the group becomes a part of the transaction;
// otherwise it has to be one. The response is that of group.OffsetCommit.
func (b *Broker) CommitInTransaction(ctx context.Context, id string, epoch int16, joins bool, r *group.TransactionalCommit) (group.Response, error) {
	s := b.groupShard(r.Group)
	if s == nil {
		return nil, apierr.ErrCoordinatorNotAvailable
	}
	producer, members := transaction.Producer{ID: r.ProducerID, Epoch: epoch}, transaction.Members{Groups: []string{r.Group}}
	return s.coordinator.CommitInTransaction(ctx, r, func(ctx context.Context) (uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, b.Stretch(verifyTimeout))
		defer cancel()
		return b.joinTransaction(ctx, id, producer, members, joins)
	})
}
