package erasure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// versionsPerLookup is how many versions are read from the index at a time.
	versionsPerLookup = 1024
	// joinedBytes bounds the consecutive runs that become one, which a reader of one event reads
	// whole.
	joinedBytes = 32 << 10
	// After a round of rewrites, the leader pauses for rewritePauseFactor times the round's duration.
	// Producers have the shard meanwhile, and more erasures share the next rewrite of a run.
	rewritePauseFactor = 3
)

var errRunTooLarge = errors.New("the rewritten batch does not fit into a segment: restart the nodes with larger segments")

// redactAll redacts the events of all erasures. It returns those for which that is complete,
// also if others have failed.
func (l *leader) redactAll(ctx context.Context, generation uint64, erasures []layout.Erasure) (redacted []layout.Erasure, failure error) {
	start, written := time.Now(), l.redactions.Load()
	if start.Before(l.nextRewrite) {
		return nil, nil
	}
	byPartition := map[record.Partition][]layout.Erasure{}
	for _, e := range erasures {
		if e.Redacted == 0 {
			byPartition[e.Partition] = append(byPartition[e.Partition], e)
		}
	}
	for partition, waiting := range byPartition {
		w := rewriter{leader: l, partition: partition, generation: generation, redactor: redactor{Config: l.Config, ends: map[string]record.Offset{}}}
		done, err := w.run(ctx, waiting)
		if err != nil && (l.redactions.Load() > written || l.failedIn != generation) {
			// A step for no stream orders the purge of the runs that could be rewritten.
			done = append(done, layout.Erasure{Partition: partition})
		}
		redacted, failure = append(redacted, done...), cmp.Or(failure, err)
	}
	if failure != nil {
		l.failedIn = generation
	}
	if l.redactions.Load() > written {
		l.nextRewrite = time.Now().Add(min(max(rewritePauseFactor*time.Since(start), minPurgePause), purgeInterval))
	}
	// Only a follower restores its state, and it might have found no versions meanwhile.
	if now, leading := l.Shard.Generation(); !leading || now != generation {
		return nil, apierr.ErrNotLeader
	}
	return redacted, failure
}

// A rewriter redacts the events of one partition, and rewrites each run once for all its erasures.
type rewriter struct {
	*leader
	partition  record.Partition
	generation uint64
	redactor   redactor

	next           cleaner.Rewrite
	nextRedactions int
}

// A target is an event that has to be redacted.
type target struct {
	offset  record.Offset
	erasure *layout.Erasure
}

// run returns the erasures whose events are redacted. A run that cannot be read holds up only the
// erasures that have events in it.
func (w *rewriter) run(ctx context.Context, erasures []layout.Erasure) (done []layout.Erasure, failure error) {
	targets, err := w.findTargets(erasures)
	if err != nil {
		return nil, err
	}
	failed := map[string]bool{}
	for len(targets) > 0 && ctx.Err() == nil {
		runs, err := w.Index.Runs(w.partition, targets[0].offset, 1, nil)
		if err != nil {
			return nil, err
		}
		if len(runs) == 0 { // The topic was deleted.
			break
		}
		run := &runs[0]
		redacted, err := w.redact(ctx, run)
		for ; len(targets) > 0 && targets[0].offset <= run.Last; targets = targets[1:] {
			if err != nil {
				failed[targets[0].erasure.Name()] = true
			}
		}
		if err != nil {
			failure = fmt.Errorf("rewrite the events at offset %d: %w", run.First, err)
		} else if err := w.add(ctx, run, redacted); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(ctx.Err(), w.flush(ctx)); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(erasures, func(e layout.Erasure) bool { return failed[e.Name()] }), failure
}

// findTargets returns the events to erase in the order of offsets, and tells the redactor about
// them.
func (w *rewriter) findTargets(erasures []layout.Erasure) ([]target, error) {
	row, err := layout.ReadPartitionRow(w.Index, w.Shard.ID(), w.partition)
	if err != nil {
		return nil, err
	}
	var targets []target
	for i := range erasures {
		e := &erasures[i]
		if start := row.LogStart; start > 0 { // The first run may hold records that were deleted before a conversion.
			targets = append(targets, target{start, e})
		}
		if e.OfRecord {
			targets = append(targets, target{e.Offset(), e})
			err = w.redactor.addRecord(e, row.LogStart)
		} else {
			err = w.eachEvent(e, e.From, func(offset record.Offset) {
				targets = append(targets, target{offset, e})
				w.redactor.ends[string(e.Key)] = offset + 1
			})
		}
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(targets, func(a, b target) int { return cmp.Compare(a.offset, b.offset) })
	return targets, nil
}

// eachEvent visits the offsets of a stream's erased events from a version on, in their order.
func (l *leader) eachEvent(e *layout.Erasure, from int64, visit func(record.Offset)) error {
	for from < e.Before {
		versions, err := l.Index.Versions(e.Partition, e.Key, from, int(min(e.Before-from, versionsPerLookup)), false)
		if err != nil {
			return err
		}
		from = e.Before
		for _, v := range versions {
			if from = v.Version + 1; v.Version < e.Before { // A recovery may have left gaps.
				visit(v.Offset)
			}
		}
	}
	return nil
}

// A redactedRun is the replacement of a run.
type redactedRun struct {
	batches, commands []byte
	redactions        int
}

func (w *rewriter) redact(ctx context.Context, run *index.Run) (s redactedRun, err error) {
	if run.IsCold() { // It is replaced at once, and leaves nothing for the log.
		n, err := w.Tier.Redact(ctx, w.Shard.ID(), w.generation, run, func(stored []byte) ([]byte, int, error) {
			return w.redactor.redactRun(stored, max(len(stored), w.MaxRunBytes))
		})
		w.redactions.Add(int64(n))
		return s, err
	}
	if s.commands, _, err = w.Shard.ReadEventCommands(run); err != nil {
		return s, err
	}
	stored, release, err := w.Shard.ReadRun(run)
	if err != nil {
		return s, err
	}
	defer release()
	s.batches, s.redactions, err = w.redactor.redactRun(stored, max(len(stored), w.MaxRunBytes-len(s.commands)))
	return s, err
}

// add joins a run to the next entry, which it first writes if the run does not fit.
func (w *rewriter) add(ctx context.Context, run *index.Run, s redactedRun) error {
	if s.redactions == 0 { // An earlier round or leader has redacted them.
		return nil
	}
	if run.First != w.next.Last.Last+1 || w.next.Bytes()+len(s.batches)+len(s.commands) > min(joinedBytes, w.MaxRunBytes) {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	w.next.Extend(run)
	w.next.Batches, w.next.Commands = append(w.next.Batches, s.batches...), append(w.next.Commands, s.commands...)
	w.nextRedactions += s.redactions
	return nil
}

func (w *rewriter) flush(ctx context.Context) error {
	if w.next.Count == 0 {
		return nil
	}
	w.next.Generation = w.generation
	err := w.Reserve(w.next.Bytes())
	if err == nil {
		err = w.Shard.Rewrite(ctx, &w.next)
	}
	if err != nil {
		return fmt.Errorf("rewrite the events: %w", err)
	}
	w.redactions.Add(int64(w.nextRedactions))
	w.next, w.nextRedactions = cleaner.Rewrite{}, 0
	return nil
}
