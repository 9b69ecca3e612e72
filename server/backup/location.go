package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
)

// watchLocation runs on every node, and reports what would make a restore from its location fail although
// the uploads work.
//
// The node notes how far it has applied the shards. Once any node has covered a later time, a shared
// location must have a point that reaches at least as far.
func (a *Archiver) watchLocation(ctx context.Context) {
	source := a.config.Source
	var applied []record.Index
	var appliedAt time.Time
	failures := 0 // in a row
	logged := map[string]bool{}
	for wait := pollInterval; sleep.For(ctx, wait) == nil; {
		if wait = pollInterval; a.config.Ready() != nil {
			continue
		}
		s := a.update(func(*status) {})
		heads, err := readHeads(ctx, a.store)
		if err != nil {
			if failures++; failures > 2 && ctx.Err() == nil {
				a.warn(&a.status.accessProblem, "the backup cannot be read: "+err.Error())
			}
			continue
		}
		wait, failures = checkInterval, 0
		a.warn(&a.status.accessProblem, "")
		a.noteOtherClusters(heads)
		a.logAbandonedChains(heads, logged)
		a.noteAbsentUser(ctx)
		if applied != nil && !s.covered.After(appliedAt.Add(pollInterval)) { // The margin is for the nodes' clocks.
			continue
		}
		problem := ""
		if applied != nil && !s.uploading && !reaches(heads, source.cluster(), applied) {
			problem = "the backup is not shared: the location lacks what another node has uploaded; mount the same file system on all nodes, or use a bucket"
		}
		a.warn(&a.status.sharingProblem, problem)
		applied = applied[:0]
		for shard := range record.Shard(source.Replication.Shards() + 1) {
			index, _ := source.Index.Applied(shard) // After an error it is 0, which every point reaches.
			applied = append(applied, index)
		}
		appliedAt = source.Now()
	}
}

// reaches reports whether a chain of a cluster has each shard up to an entry.
func reaches(heads map[string]head, cluster string, entries []record.Index) bool {
	for _, h := range heads {
		if h.Cluster == cluster && h.Newest != nil && len(h.Newest.Shards) >= len(entries) &&
			slices.EqualFunc(h.Newest.Shards[:len(entries)], entries, func(at ShardPoint, entry record.Index) bool { return at.Index >= entry }) {
			return true
		}
	}
	return false
}

// noteOtherClusters warns a cluster that began empty of other clusters' chains. Most likely it has lost its
// disks, and those chains have its data.
func (a *Archiver) noteOtherClusters(heads map[string]head) {
	problem, view := "", a.config.Source.View()
	own := append(view.Lineage().RecoveredFrom(), a.config.Source.cluster())
	for _, dir := range slices.Sorted(maps.Keys(heads)) {
		if h := heads[dir]; h.Newest != nil && !slices.Contains(own, h.Cluster) && len(view.Restores()) == 0 {
			problem = fmt.Sprintf("the backup shares its location with another cluster, %s; if this cluster has lost that data, "+
				"run 'stela restore --from LOCATION/%s', and otherwise give each cluster its own location", h.Cluster, strings.TrimSuffix(dir, "/"))
		}
	}
	a.warn(&a.status.otherCluster, problem)
}

// logAbandonedChains names the chains that erasures no longer reach, except those that it has named before. Only the
// operator knows whether they are still wanted. Bad health would hold up rolling restarts, so this is only logged.
func (a *Archiver) logAbandonedChains(heads map[string]head, logged map[string]bool) {
	for _, dir := range abandonedChains(heads, a.config.Source.cluster(), a.config.Source.Now(), a.config.Retention) {
		if !logged[dir] {
			logged[dir] = true
			a.config.Logger.Warn("backup: a chain of a cluster that has stopped uploading will never expire, and may keep erased events; "+
				"if you do not need it, run 'stela backup forget LOCATION/CHAIN --delete'", "chain", strings.TrimSuffix(dir, "/"))
		}
	}
}

// warn sets a field of the status, and logs the beginning of a problem.
func (a *Archiver) warn(field *string, problem string) {
	a.update(func(*status) {
		if *field == "" && problem != "" {
			a.config.Logger.Warn("backup needs attention", "reason", problem)
		}
		*field = problem
	})
}
