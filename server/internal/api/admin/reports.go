package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// reportTimeout bounds the wait for a node's report, so that a node that hangs delays no page.
const reportTimeout = 800 * time.Millisecond

// The states of a node.
const (
	NodeReady       = "ready"
	NodeNotReady    = "not-ready"
	NodeUnreachable = "unreachable"
)

// A Report is what a node says about itself. The fields after Lag are set only if it is ready or
// not ready.
type Report struct {
	Node    int32
	State   string
	Problem string                // why the node is not ready or cannot be reached, or else why it is unsafe to stop another one
	Change  membership.NodeStatus // as the asking node sees it
	// Warnings are the node's other problems, which do not hold up a rolling restart. Each continues "Node 1".
	Warnings []string
	// RoundTrip is that to the most distant leader. Lag is 0 if the node has all committed entries, and otherwise the
	// time since it had. The leaders tell both; each is nil if one of them does not know it.
	// An unreachable node has a Lag only if it lacks entries.
	RoundTrip, Lag *time.Duration

	Version              string
	HeldLevel            uint32 // from --hold-feature-level; 0 for none
	DiskBytes, FreeBytes int64  // -1 if the node cannot tell
	Unrepaired           int64
	ClockAhead           time.Duration
	BackupAge            time.Duration // 0 without a continuous backup
	BackupProblem        string
	TierDelay            time.Duration // These four are from tier.Stats.
	TierProblem          string
	TierHazard           string
	TierUnchecked        string
	HeldRecords          string // which queues keep records beyond their retention
	OverdueRecords       string // those of them that do not merely wait for delayed jobs
	StuckQueues          string // which queues cannot store their dead letters
	metrics.Traffic

	distances   distances
	certificate certificateState

	safeguards      []string // the settings with which it keeps clients out
	knowsSafeguards bool     // The call for them has succeeded.

	// These flags should be the same on all nodes. Each is "" if the node lacks it or does not tell it.
	backupLocation, backupRetention string
	unclaimedTier                   string // Once the cluster has claimed a location, each node checks its own.
	isOutsider                      bool   // It is unreachable, and has no replica in this cluster.
}

// reports asks all nodes at once.
//
//	response: problem, version, disk bytes, free bytes, unrepaired, clock ahead (ms), received bytes,
//	          sent bytes, list of writes by latency, backup's age (ms), its problem,
//	          tier's upload delay (ms), its problem, its hazard, its or the backup's doubt
//	          held feature level, the tier's unchecked setting
//	          the tier's location unless the cluster has claimed one, the distances
//	          the state of its certificate
//	          the queues that keep records beyond their retention, those with overdue jobs; releases before 0.8 omit them
//	          the queues that cannot store their dead letters; releases before 0.9 omit them
func (a *Admin) reports(ctx context.Context, nodes []int32) []Report {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	reports := make([]Report, len(nodes))
	var wait sync.WaitGroup
	for i, node := range nodes {
		wait.Go(func() { reports[i] = a.report(ctx, node) })
	}
	wait.Wait()
	for _, change := range a.config.Nodes() {
		if i := slices.Index(nodes, change.Node.Node); i >= 0 {
			reports[i].Change = change
		}
	}
	return reports
}

func (a *Admin) report(ctx context.Context, node int32) Report {
	r, err := rpc.Call(ctx, a.config.Transport, node, kinds.CallNodeReport, nil)
	if err != nil {
		problem := "it does not respond"
		for _, peer := range a.broker.Status().Peers {
			if peer.Node == node && peer.Problem != "" {
				problem = peer.Problem
			}
		}
		return Report{Node: node, State: NodeUnreachable, Problem: problem, isOutsider: a.config.Setup.IsOutsider(node)}
	}
	report := Report{
		Node: node, State: NodeReady, Problem: readText(r), Version: readText(r), DiskBytes: r.Int(), FreeBytes: r.Int(),
		Unrepaired: r.Int(), ClockAhead: time.Duration(r.Int()) * time.Millisecond,
	}
	report.ReceivedBytes, report.SentBytes = r.Int(), r.Int()
	for range r.Count() {
		report.Writes = append(report.Writes, r.Int())
	}
	report.BackupAge, report.BackupProblem = time.Duration(r.Int())*time.Millisecond, readText(r)
	report.TierDelay, report.TierProblem, report.TierHazard = time.Duration(r.Int())*time.Millisecond, readText(r), readText(r)
	doubt := readText(r)
	report.HeldLevel, report.TierUnchecked = uint32(r.Int()), readText(r)
	report.unclaimedTier, report.distances = readText(r), readDistances(r)
	report.certificate, report.HeldRecords, report.OverdueRecords = readCertificateState(r), readText(r), readText(r)
	report.StuckQueues = readText(r)
	if report.BackupAge > 0 {
		location, retention := a.config.BackupSettings(ctx, a.config.Transport, node)
		report.backupLocation, report.backupRetention = location, when(retention > 0, retention.String())
	}
	report.safeguards, report.knowsSafeguards = a.config.Setup.Safeguards(ctx, node)
	if report.Problem != "" {
		report.State = NodeNotReady
	} else {
		report.Problem = doubt
	}
	return report
}

func (a *Admin) handleReport(_ context.Context, _ *rpc.Reader, w *rpc.Writer) error {
	problem := ""
	if err := a.broker.Ready(); err != nil {
		problem = err.Error()
	}
	writeTexts(w, problem, a.config.Version)
	total, free := a.broker.DiskSize()
	traffic := a.config.Metrics.Traffic()
	numbers := []int64{
		total, free, int64(a.config.Unrepaired()), a.broker.ClockOffset().Milliseconds(),
		traffic.ReceivedBytes, traffic.SentBytes, int64(len(traffic.Writes)),
	}
	for _, n := range append(numbers, traffic.Writes...) {
		w.Int(n)
	}
	age, problem, doubt := a.config.Backup()
	w.Int(age.Milliseconds())
	writeTexts(w, problem)
	tier := a.broker.Tier().Stats()
	w.Int(tier.UploadDelay.Milliseconds())
	certificate := judgeCertificate(a.config.Certificate(), time.Now())
	// Other nodes could not connect to this one again after a restart, so an expired certificate is a doubt.
	expired := when(certificate.urgency == certificateExpired, "it "+certificate.problem)
	writeTexts(w, tier.Problem, tier.Hazard, cmp.Or(expired, a.broker.Tier().Doubt(), doubt))
	w.Int(int64(a.broker.Settings().HeldLevel))
	writeTexts(w, tier.Unchecked, when(a.broker.View().TierID() == "", a.config.TierLocation))
	a.ownDistances().write(w)
	certificate.write(w)
	var held, overdue []string
	for _, hold := range a.broker.Holds() {
		name := fmt.Sprintf("queue %q in topic %s", hold.Queue, hold.Topic)
		if held = append(held, name); hold.Overdue {
			overdue = append(overdue, name)
		}
	}
	var stuck []string
	for _, name := range a.config.StuckQueues() {
		stuck = append(stuck, fmt.Sprintf("queue %q", name))
	}
	writeTexts(w, listQueues(held), listQueues(overdue), listQueues(stuck))
	return nil
}

// maxNamedQueues keeps a report short when the workers of many queues are down.
const maxNamedQueues = 5

func listQueues(names []string) string {
	more := len(names) - maxNamedQueues
	named := names[:min(len(names), maxNamedQueues)]
	return strings.Join(named, ", ") + when(more > 0, fmt.Sprintf(" and %d more", more))
}
