package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/snapshots"
	"github.com/stela-db/stela/server/internal/recovery"
)

// A LostRange is what a partition has lost.
type LostRange = recovery.LostRange

// RecoverOptions are the inputs of Recover.
type RecoverOptions struct {
	Cuts  []string // describe what the caller has removed from a damaged log
	Quick bool     // trusts the index and the contents of the slices; see replication.Node.Recover
	// TakeOver supersedes the clusters that the node has belonged to, and those in Supersedes.
	TakeOver   bool
	Supersedes []string
}

// Recover takes the place of Start: it accepts what the data directory has lost, as
// replication.Node.Recover describes, and reports it. Only Close may be called afterwards.
func Recover(b *Broker, options RecoverOptions) (*replication.Recovery, *recovery.Report, error) {
	b.acceptsLoss, b.salvages = !options.Quick, !options.Quick
	var report *recovery.Report
	found, err := b.config.Replication.Recover(b.newStateMachine, options.Quick, func(found *replication.Recovery, entries func(record.Shard) snapshots.Entries) error {
		found.Lost = slices.Concat(options.Cuts, found.Lost)
		tierID, err := b.tier.Owner(context.Background())
		if err != nil {
			return err
		}
		var lostSlices map[record.Shard][]layout.Slice
		if options.Quick {
			err = b.checkTierIsWhole()
		} else {
			lostSlices, err = b.tier.FindLost(context.Background())
		}
		if b.salvages = false; err != nil {
			return err
		}
		var supersedes []string
		if options.TakeOver {
			supersedes = slices.Concat(options.Supersedes, b.formerClusters(found.Cluster))
		}
		nodes, err := b.config.Replication.Roster().Reset(b.View().Registry(), !found.Cluster, supersedes)
		if err != nil {
			return err
		}
		cluster, _ := b.config.Replication.Cluster()
		report, err = recovery.Repair(recovery.Config{
			Registry: nodes, Cluster: cluster, TierID: tierID, LostSlices: lostSlices, DiscardedEnds: found.DiscardedEnds,
			Index: b.config.Index, DataShards: len(b.dataShards()), Entries: entries,
			CoordinatorShard: func(name string) record.Shard { return b.groupShard(name).id },
			Intact:           !found.Cluster && len(found.Lost) == 0,
			Leftovers:        found.Leftovers, TrustsIndex: options.Quick,
		})
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("recover: %w", err)
	}
	return found, report, nil
}

// checkTierIsWhole asks for a full recovery if a slice is missing. The other nodes delete slices while this one is away.
func (b *Broker) checkTierIsWhole() error {
	whole, err := b.tier.ListsAll(context.Background())
	if err == nil && !whole {
		return replication.ErrNotWhole
	}
	return err
}

// formerClusters returns the IDs that the cluster has had before a recovery. They include those from earlier
// recoveries, so that a take-over can follow one without it.
func (b *Broker) formerClusters(getsNewID bool) []string {
	present, _ := b.config.Replication.Cluster()
	former := slices.DeleteFunc(b.View().Lineage().RecoveredFrom(), func(id string) bool { return id == present })
	if getsNewID {
		former = append(former, present)
	}
	return former
}

// hasGaps reports whether a recovery has left a partition without some records before its newest
// ones. The sequencer must have loaded the partition.
func (s *shard) hasGaps(partition record.Partition) bool {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.row.HasGaps
}
