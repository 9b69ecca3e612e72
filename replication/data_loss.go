package replication

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// A node that has lost data must not vote, lead or serve: records that it helped to acknowledge could be
// lost. Before any shard starts, the node therefore compares the parts of its data directory with each other:
//
//   - the log with the lower bounds of its end in raft/log-end (log_end.go) and in the stable stores;
//   - the log with the state machines and the snapshots, which are never ahead of it;
//   - the log and the identity with the marks in Raft's stable store.

// LostError reports which parts of a single node's data directory are missing.
type LostError struct {
	Dir  string
	Lost []string // one description per missing part
}

// Error implements error.
func (e *LostError) Error() string {
	return fmt.Sprintf("data directory %s has lost data: %s; nothing was changed", e.Dir, strings.Join(e.Lost, "; "))
}

// checkDataLoss returns an error if the data directory has lost data; no shard may start then. The groups
// must be open.
func (n *Node) checkDataLoss() error {
	if err := checkRecovered(n.config.FS, n.config.Dir); err != nil {
		return err
	}
	recordedEnd, err := n.readLogEnd()
	if err != nil {
		return err
	}
	lost, err := n.findLosses(recordedEnd)
	switch {
	case err != nil:
		return err
	case len(lost) == 0:
		if err := n.checkBackfills(); err != nil {
			return err
		}
		n.recordedLogEnd = recordedEnd
		n.spawn(n.runLogEndWriter)
		return n.ensureIdentityCopy()
	case !n.roster.hasOtherVoters():
		return &LostError{Dir: n.config.Dir, Lost: lost}
	}
	return n.rejoin(lost)
}

// checkBackfills discards the records of backfilled entries that are no longer in the log. A node that is
// still joining the cluster has no other data by which it would notice the loss.
func (n *Node) checkBackfills() error {
	end := n.config.Log.Stats().DurableEnd
	for number := range record.Shard(n.Shards() + 1) {
		if err := newStableStore(n.Group(number).stable, newFatalState(n.fatal)).checkBackfill(end); err != nil {
			return fmt.Errorf("shard %d: %w", number, err)
		}
	}
	return nil
}

// findLosses describes the missing parts. recordedEnd is the lower bound in raft/log-end.
func (n *Node) findLosses(recordedEnd record.Position) ([]string, error) {
	for number := range record.Shard(n.Shards() + 1) {
		appended, err := newStableStore(n.Group(number).stable, newFatalState(n.fatal)).appendedEnd()
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", number, err)
		}
		recordedEnd = max(recordedEnd, appended)
	}
	var lost []string
	end := n.config.Log.Stats().DurableEnd
	if 0 < end && end < recordedEnd {
		lost = append(lost, fmt.Sprintf("about %d bytes at the end of the log, which now ends in segment %d", n.config.Log.Distance(end, recordedEnd), log.SegmentOf(end)))
	}
	for number := range record.Shard(n.Shards() + 1) {
		loss, err := n.Group(number).findLoss(end == 0, recordedEnd > 0)
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", number, err)
		}
		if loss == "" || loss == lostWholeLog && slices.Contains(lost, lostWholeLog) {
			continue
		}
		if loss != lostWholeLog {
			loss = fmt.Sprintf("shard %d: %s", number, loss)
		}
		lost = append(lost, loss)
	}
	return lost, nil
}

// lostWholeLog is reported only once, not for each shard.
const lostWholeLog = "the whole log"

// findLoss describes what this shard has lost, or returns "". isEmpty says that the node's whole log is
// empty, and wasWritten that an end of it was recorded.
func (g *Group) findLoss(isEmpty, wasWritten bool) (string, error) {
	stable := newStableStore(g.stable, newFatalState(g.node.fatal))
	started, err := stable.isMarked(keyStarted)
	if err != nil {
		return "", err
	}
	if !started {
		if g.node.currentIdentity().hasStarted(g.number) {
			return "raft term and vote are missing", nil
		}
		return "", nil
	}
	appended, err := stable.isMarked(keyAppended)
	if err != nil {
		return "", err
	}
	first, last, meta := g.log.First(), g.log.Last(), g.snapshots.newest()
	snapshot, interrupted := record.Index(0), false
	if meta != nil {
		snapshot = record.Index(meta.Index)
		if _, interrupted, err = stable.installState(meta); err != nil {
			return "", err
		}
	}
	applied := g.machine.Applied()
	switch {
	case isEmpty && (appended || wasWritten && meta != nil): // a new node may have nothing but backfilled entries
		return lostWholeLog, nil
	case appended && last == 0 && meta == nil:
		return "its log is empty although it was not", nil
	case first > snapshot+1:
		return fmt.Sprintf("the log begins at entry %d and the newest snapshot ends at %d", first, snapshot), nil
	case applied > max(last, snapshot):
		return fmt.Sprintf("entries %d to %d were applied and are not in the log", max(last, snapshot)+1, applied), nil
	case last != 0 && last < snapshot && !interrupted: // until an installation is complete, the log may end before the snapshot
		return fmt.Sprintf("entries %d to %d are in a snapshot of this node and not in the log", last+1, snapshot), nil
	}
	return "", nil
}

// ensureIdentityCopy creates the copy of the identity if it is missing. Releases with feature level 0
// did not create one.
func (n *Node) ensureIdentityCopy() error {
	if _, err := readIdentity(n.config.FS, n.config.FS.PathJoin(n.config.Dir, raftDir)); err == nil {
		return nil
	}
	return n.currentIdentity().saveCopy(n.config.FS, n.config.Dir)
}
