package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
)

// The statuses of a cluster.
const (
	Healthy     = "healthy"
	Degraded    = "degraded"    // It serves clients, and needs attention.
	Unavailable = "unavailable" // Some writes fail.
)

// These thresholds are also those of the alerts in cmd/internal/monitoring.
const (
	minFreeShare = 0.15
	maxClockSkew = 5 * time.Second
	maxBackupAge = time.Minute
	maxTierDelay = time.Minute
	maxLag       = 30 * time.Second
)

// Health is the state of the cluster, as one node sees it.
type Health struct {
	Diagnosis
	Problems map[string]bool // by the name of each check, whether it has found its problem
	Nodes    []Report
	Shards   []ShardHealth // The metadata comes first.
}

// A Diagnosis names the most serious problem.
type Diagnosis struct {
	Status   string
	Summary  string // one sentence for each cause
	NextStep string // "" if the cluster is healthy
}

// ShardHealth is the state of a shard.
type ShardHealth struct {
	Shard      record.Shard
	Leader     int32 // -1 for none
	Term       record.Term
	InSync     []int32
	Partitions int
}

// Health asks all nodes how they are. It needs no leader, and takes about a second at most.
func (a *Admin) Health(ctx context.Context) Health {
	replicas := a.broker.Replicas(ctx)
	h := Health{Nodes: a.reports(ctx, replicas.Nodes())}
	view := a.broker.View()
	for _, s := range a.broker.Status().Shards {
		h.Shards = append(h.Shards, ShardHealth{Shard: s.Shard, Leader: s.Leader, Term: s.Term, InSync: replicas.InSync(s.Shard), Partitions: view.PartitionsIn(s.Shard)})
	}
	seen := observations{nodes: h.Nodes, shards: h.Shards, racks: a.racks(h.Nodes), retentionPaused: view.IsRetentionPaused()}
	seen.leaderRacks, seen.demanding = view.LeaderRacks(), view.TopicsDemanding(len(h.Nodes))
	seen.addDistances()
	seen.advice.Summary, seen.advice.NextStep = a.config.Setup.Advice()
	h.Diagnosis, h.Problems = seen.diagnose()
	for i := range h.Nodes {
		h.Nodes[i].Warnings = seen.warnings(&h.Nodes[i])
	}
	return h
}

const freeSpace = "Delete topics, shorten their retention, or enlarge the disk."

// adviseOnSpace keeps an operator from deleting records that are only waiting for the tier.
func adviseOnSpace(nodes []Report) string {
	if i := slices.IndexFunc(nodes, func(n Report) bool { return n.TierProblem != "" }); i >= 0 {
		return fmt.Sprintf("Enlarge the disk, or repair the tier, of which node %d reports: %s.", nodes[i].Node, nodes[i].TierProblem)
	}
	if i := slices.IndexFunc(nodes, func(n Report) bool { return n.HeldRecords != "" }); i >= 0 {
		return freeSpace + " Retention is waiting for " + nodes[i].HeldRecords + "."
	}
	return freeSpace
}

// nodeChecks find the problems with which a cluster still serves its clients, the most serious first.
// The first word of a name says which part of the node a check is about.
var nodeChecks = []struct {
	name     string // as in a check
	problem  func(*Report, *observations) string
	nextStep string
}{
	{"backup-of-damaged-data", func(n *Report, _ *observations) string {
		return when(strings.Contains(n.BackupProblem, "has damaged records"), "cannot back up: "+n.BackupProblem)
	}, "No other node has given a copy. The backup continues by itself once the records are back or deleted."},
	{"damaged-data", func(n *Report, _ *observations) string {
		return when(n.Unrepaired > 0, "has damaged data that it could not repair yet")
	}, "Check that the other nodes run, and replace this node's disk. A single node has the only copy: restore a backup, or run 'stela recover'."},
	{"disk-too-small", func(n *Report, _ *observations) string {
		return when(strings.Contains(n.Problem, members.ErrNoRoom.Error()), "cannot catch up, because its disk is too small")
	}, "Enlarge its disk, or remove it with 'stela cluster remove'."},
	{"joining", func(n *Report, o *observations) string {
		return when(n.Change.State == members.Joining, fmt.Sprintf("is joining, and has caught up in %d of %d shards", n.Change.Votes, len(o.shards)))
	}, "Wait until it has copied the data before you stop another node."},
	{"leaving", func(n *Report, o *observations) string {
		return when(n.Change.State == members.Leaving, fmt.Sprintf("is leaving, and still votes in %d of %d shards", n.Change.Votes, len(o.shards)))
	}, "Keep it running until it exits by itself."},
	{"not-ready", func(n *Report, _ *observations) string {
		return when(n.State == NodeNotReady, "is not ready: "+n.Problem)
	}, "A node that has just started catches up by itself. If this lasts, read its log."},
	{"far-behind", describeLag, "Check its disk and its network if it does not catch up."},
	{"tier-problem", func(n *Report, _ *observations) string {
		return when(n.TierProblem != "", "has a problem with the tier: "+strings.TrimSuffix(n.TierProblem, "."))
	}, "Remove that cause before the disks or the tier fill up. The nodes then go on by themselves."},
	{"tier-behind", func(n *Report, _ *observations) string {
		return when(n.TierDelay > maxTierDelay, "has been behind with its uploads to the tier for "+n.TierDelay.Round(time.Second).String())
	}, "A topic's first upload takes a while. If this lasts, the store is too slow, and the disks will fill up."},
	{"disk-filling", func(n *Report, _ *observations) string {
		share := float64(n.FreeBytes) / float64(max(n.DiskBytes, 1))
		return when(n.DiskBytes > 0 && share < minFreeShare, fmt.Sprintf("has only %d %% of its disk left", int(100*share)))
	}, freeSpace},
	{"certificate-expiring", describeExpiringCertificate, renewCertificate},
	{"clock-wrong", func(n *Report, _ *observations) string {
		return when(n.ClockAhead.Abs() > maxClockSkew, "has a clock that is off by "+n.ClockAhead.Abs().Round(time.Second).String())
	}, "Check its time synchronization."},
	{"heartbeat-too-short", describeShortHeartbeat, "Restart the nodes one at a time, all with the longest --heartbeat that is named here."},
	{"backup-flags-differ", func(n *Report, o *observations) string {
		return cmp.Or(o.describeOddFlag(n, "--backup", func(r *Report) string { return r.backupLocation }),
			o.describeOddFlag(n, "--backup-retention", func(r *Report) string { return r.backupRetention }))
	}, "Start all nodes with the same --backup and --backup-retention. Each location gets a full backup of its own, and the shortest retention may apply."},
	{"backup-unsound", func(n *Report, _ *observations) string {
		return when(strings.HasPrefix(n.BackupProblem, "the backup "), "reports that "+strings.TrimSuffix(n.BackupProblem, "."))
	}, "'stela backup list' and 'stela backup verify' show what can be restored."},
	{"backup-problem", func(n *Report, _ *observations) string {
		return when(n.BackupProblem != "", "cannot back up: "+strings.TrimSuffix(n.BackupProblem, "."))
	}, "Check the backup's location and credentials. The backup catches up by itself."},
	{"backup-behind", func(n *Report, _ *observations) string {
		return when(n.BackupAge > maxBackupAge, "has a backup that is "+n.BackupAge.Round(time.Second).String()+" behind")
	}, "The first upload takes a while. If this lasts, the store is too slow."},
	{"tier-hazard", func(n *Report, _ *observations) string {
		return when(n.TierHazard != "", "reports that "+n.TierHazard)
	}, "Change the settings of the tier's bucket. The nodes read them every minute."},
	{"tier-flags-differ", func(n *Report, o *observations) string {
		return o.describeOddFlag(n, "--tier", func(r *Report) string { return r.unclaimedTier })
	}, "Start all nodes with the same --tier before you tier a topic."},
	{"drained", func(n *Report, _ *observations) string {
		return when(n.Change.State == members.Draining, fmt.Sprintf("is drained, and leads %d shards", n.Change.Leads))
	}, "After the maintenance, run 'stela cluster resume'."},
	{"backup-not-on-all-nodes", func(n *Report, o *observations) string {
		isBackedUp := slices.ContainsFunc(o.nodes, func(r Report) bool { return r.BackupAge > 0 })
		return when(isBackedUp && n.State == NodeReady && n.BackupAge <= 0, "could not take the backup over")
	}, "Start it with the same --backup as the others."},
	{"dead-letters-stuck", func(n *Report, _ *observations) string {
		return when(n.StuckQueues != "", "cannot store the dead letters of "+n.StuckQueues)
	}, "'stela queue describe' names the cause. The failed jobs wait until you remove it, or cancel them."},
	{"queue-holds-records", func(n *Report, _ *observations) string {
		return when(n.OverdueRecords != "", "keeps records beyond their retention for "+n.OverdueRecords)
	}, "Start or add workers before the disks fill up, or delete a queue that is not needed."},
}

func when(condition bool, problem string) string {
	if condition {
		return problem
	}
	return ""
}
