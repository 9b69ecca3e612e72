package erasure

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// stepBytes bounds the commands of one entry that reports progress.
const stepBytes = 32 << 10

// A leader advances a shard's erasures while this node leads the shard.
type leader struct {
	*Config
	wake  signal
	local *purger

	// These fields belong to the goroutine.
	nextRewrite  time.Time
	failedIn     uint64                   // the last leadership in which a rewrite has failed
	letters      map[string]*foundLetters // by the name of their erasure
	letterTopics map[record.Partition]*letterTopics

	pending, completed, redactions atomic.Int64 // see Stats

	mu         sync.Mutex // guards the fields below
	polled     []int32    // the nodes of the last poll
	reports    []report   // of these nodes
	problem    string     // why the last round failed
	letterWait string     // what the erasures of dead letters wait for
}

// round reports whether nothing is left to do.
func (l *leader) round(ctx context.Context) bool {
	generation, leading := l.Shard.Generation()
	if !leading {
		l.pending.Store(0)
		return true
	}
	erasures, err := readErasures(l.Config)
	if err == nil {
		l.pending.Store(int64(len(erasures)))
		redacted, redactErr := l.redactAll(ctx, generation, erasures)
		err = errors.Join(redactErr, l.commit(ctx, redacted, layout.EventsRedacted), l.finish(ctx, generation, erasures))
	}
	problem := ""
	if err != nil && !isInterruption(err) {
		problem = err.Error()
	}
	l.mu.Lock()
	isNew := l.problem == "" && problem != ""
	l.problem = problem
	l.mu.Unlock()
	if isNew {
		l.Logger.Warn("an erasure is held up", "shard", l.Shard.ID(), "error", err)
	}
	return err == nil && len(erasures) == 0
}

// isInterruption reports whether an error only leaves the work to the next round or leader.
func isInterruption(err error) bool {
	return errors.Is(err, apierr.ErrNotLeader) || errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, context.Canceled)
}

// finish marks the erasures as done that all nodes have purged.
func (l *leader) finish(ctx context.Context, generation uint64, erasures []layout.Erasure) error {
	erasures = slices.DeleteFunc(erasures, func(e layout.Erasure) bool { return e.Redacted == 0 })
	if len(erasures) == 0 {
		return nil
	}
	nodes := l.Replication.Roster().Nodes()
	purged := purgedEverywhere(l.poll(ctx, nodes), l.poll(ctx, nodes))
	if !slices.Equal(nodes, l.Replication.Roster().Nodes()) { // A node that has just joined may have copied the old batches.
		return nil
	}
	erasures = slices.DeleteFunc(erasures, func(e layout.Erasure) bool { return e.Redacted > purged })
	erasures, waitsFor, lettersErr := l.eraseLetters(ctx, erasures)
	l.mu.Lock()
	l.letterWait = waitsFor
	l.mu.Unlock()
	if now, leading := l.Shard.Generation(); !leading || now != generation { // A restore may have hidden versions from the search.
		l.letters = nil
		return apierr.ErrNotLeader
	}
	erasures, failure := l.purgeTier(ctx, generation, erasures)
	if err := l.commit(ctx, erasures, layout.ErasureDone); err != nil {
		return err
	}
	l.completed.Add(int64(len(erasures)))
	return cmp.Or(failure, lettersErr)
}

// purgeTier returns the erasures whose events are in no object any more.
func (l *leader) purgeTier(ctx context.Context, generation uint64, erasures []layout.Erasure) (purged []layout.Erasure, failure error) {
	if len(erasures) == 0 {
		return nil, nil
	}
	view, err := l.Shard.ConfirmedView(ctx)
	if err != nil {
		return nil, err
	}
	waiting := l.Tier.PurgeDeleted(ctx, view, l.Shard.ID(), generation)
	results := map[record.Partition]error{}
	for _, e := range erasures {
		err, known := results[e.Partition]
		if !known {
			err = cmp.Or(l.Tier.Purge(ctx, view, l.Shard.ID(), generation, e.Partition), waiting)
			results[e.Partition], failure = err, cmp.Or(failure, err)
		}
		if err == nil {
			purged = append(purged, e)
		}
	}
	return purged, failure
}

// purgedEverywhere returns the newest purge order that held on all nodes between two polls. One
// poll is not enough: after its report, a node may copy an entry from another that has yet to purge
// it.
func purgedEverywhere(first, second []report) record.Index {
	purged := record.Index(math.MaxInt64)
	for i := range first {
		if first[i].token != second[i].token {
			return 0
		}
		purged = min(purged, first[i].purged, second[i].purged)
	}
	return purged
}

// poll asks all nodes how far they have purged.
func (l *leader) poll(ctx context.Context, nodes []int32) []report {
	reports := make([]report, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		if node == l.Node {
			reports[i] = l.local.report()
			continue
		}
		asking.Go(func() { reports[i] = askForReport(ctx, l.Replication, node, l.Shard.ID()) })
	}
	asking.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.polled, l.reports = nodes, reports
	return reports
}

// commit replicates a step of the erasures.
func (l *leader) commit(ctx context.Context, erasures []layout.Erasure, step layout.ErasureStep) error {
	var commands []byte
	for i := range erasures {
		if commands = erasures[i].AppendStep(commands, step); len(commands) < stepBytes && i < len(erasures)-1 {
			continue
		}
		if err := l.Shard.Commit(ctx, commands); err != nil {
			return err
		}
		commands = nil
	}
	return nil
}
