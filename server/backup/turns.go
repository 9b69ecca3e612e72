package backup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// The nodes agree only loosely on which of them uploads, since two that do so waste work but harm
// nothing. The one that uploads carries on for as long as it succeeds. Otherwise the node with the
// lowest number takes over, unless it fails too.

const (
	statusTimeout = time.Second
	// mountTimeout keeps a file system that hangs from stopping a node before its turn, which the other
	// nodes would leave to it forever.
	mountTimeout = 5 * time.Second
	// stalledAfter is how long an uploading node may store nothing before another one tries.
	stalledAfter = pointInterval + 5*time.Second
	// maxFailedRounds is how often a node may fail before another one starts its unfinished chain over.
	maxFailedRounds = 5
	// slowRoundTrip is the time to the nearest node from which the uploading one gives way.
	slowRoundTrip = 50 * time.Millisecond
	// giveWayInterval keeps nodes that are all slow from passing the turn around all the time.
	giveWayInterval = 5 * time.Minute
)

// status is what a node knows about the backup.
type status struct {
	location  string
	uploading bool
	problem   string    // why its last attempt failed
	covered   time.Time // the cluster's time up to which the store has everything, by any node's work

	// The other nodes are not told these.
	started    time.Time
	progressed time.Time // when it began to upload, finished a round, or was seen to store more bytes
	bytes      int64     // at that time
	sharedAt   time.Time // when it last believed that its location gets the uploads
	gaveWay    time.Time // when it last left the turn to others because its link was slow

	unfinished     bool // It uploads a chain that has no point yet.
	failedRounds   int  // in a row
	renewalProblem string
	mountProblem   string // see mountGuard
	absentChain    string // see findAbsentUser

	// watchBucket and the probes set these. An unchecked setting is only logged.
	doubt, denial, hazard, unchecked string

	// Each of these is "", or a reason why a restore might fail although the uploads work.
	chainProblem, checkProblem                                   string // only while the node uploads
	locationProblem, accessProblem, sharingProblem, otherCluster string
}

func (a *Archiver) update(change func(*status)) status {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.status)
	return a.status
}

func (a *Archiver) uptime() time.Duration { return time.Since(a.update(func(*status) {}).started) }

// isAble reports whether this node can be relied on to upload.
func (a *Archiver) isAble() bool {
	s := a.update(func(s *status) {
		if bytes := a.store.bytes.Load(); bytes != s.bytes {
			s.bytes, s.progressed = bytes, time.Now()
		}
	})
	works := s.problem == "" || s.unfinished && s.failedRounds < maxFailedRounds
	works = works && !s.isGivingWay() && !a.store.guard.isDoubted() && a.config.Source.Clock.IsAgreed()
	return works && (!s.uploading || time.Since(s.progressed) < stalledAfter) && a.config.Ready() == nil
}

func (s *status) isGivingWay() bool { return time.Since(s.gaveWay) < 2*pollInterval }

// giveWayIfSlow lets another node upload if this one's link has become slow, because each cut pauses all
// writes for a round trip of the node that takes it. For the same reason, the turn belongs beside the leaders if
// leader.racks says where those are.
func (a *Archiver) giveWayIfSlow(ctx context.Context, peers []peerStatus) {
	isSlow := func(peers []peerStatus) bool {
		if node := a.config.Source.Replication; len(node.PreferredLeaders()) < len(node.Roster().Nodes()) {
			return node.IsUnpreferred(a.config.Node) && slices.ContainsFunc(peers, func(p peerStatus) bool { return p.able && !node.IsUnpreferred(p.node) })
		}
		return len(peers) > 1 && slices.ContainsFunc(peers, func(p peerStatus) bool { return p.able }) &&
			!slices.ContainsFunc(peers, func(p peerStatus) bool { return p.roundTrip < slowRoundTrip })
	}
	if s := a.update(func(*status) {}); !s.uploading || s.unfinished || time.Since(s.gaveWay) < giveWayInterval {
		return
	}
	if isSlow(peers) && isSlow(a.askPeers(ctx)) { // One slow response may only have waited behind entries.
		a.config.Logger.Info("backup: this node's link is slow, so another one may upload")
		a.update(func(s *status) { s.gaveWay = time.Now() })
	}
}

// takeTurn reports whether this node should upload now.
func (a *Archiver) takeTurn(ctx context.Context) bool {
	peers := a.askPeers(ctx)
	a.giveWayIfSlow(ctx, peers)
	isMounted := a.checkMount(ctx, peers)
	own := a.update(func(*status) {})
	turn, incumbent := isMounted && !own.isGivingWay() && (own.uploading || a.config.Ready() == nil), own.uploading && a.isAble()
	for _, p := range peers {
		switch lower := p.node < a.config.Node; {
		case !p.able:
		case incumbent && p.uploading && lower, !incumbent && (p.uploading || lower), !a.config.Source.Clock.IsAgreed():
			turn = false
		}
	}
	a.update(func(s *status) {
		if !turn {
			s.problem, s.chainProblem, s.checkProblem, s.failedRounds = "", "", "", 0
		} else if !s.uploading {
			s.progressed = time.Now()
		}
		s.uploading = turn
		for _, p := range peers {
			if p.covered.After(s.covered) {
				s.covered = p.covered
			}
		}
		if s.mountProblem == "" && s.sharingProblem == "" {
			s.sharedAt = time.Now()
		}
	})
	return turn
}

// checkMount reports whether this node may write to its location.
func (a *Archiver) checkMount(ctx context.Context, peers []peerStatus) bool {
	ctx, cancel := context.WithTimeout(ctx, mountTimeout)
	defer cancel()
	_, _ = a.store.guard.check(ctx, peers) // The uploads and watchLocation report an unreadable directory.
	problem := ""
	if a.store.guard.isDoubted() {
		problem = errUnmounted.Error()
	}
	a.warn(&a.status.mountProblem, problem)
	a.probeDirectory(ctx)
	return problem == ""
}

type peerStatus struct {
	node            int32
	uploading, able bool
	covered         time.Time
	roundTrip       time.Duration

	knowsLabel, doubts bool // see mountGuard
}

// askPeers returns the statuses of the nodes that respond and back up to the same location.
func (a *Archiver) askPeers(ctx context.Context) (all []peerStatus) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var mu sync.Mutex // guards all
	var calls sync.WaitGroup
	for _, peer := range a.config.Source.Replication.Peers() {
		if !peer.Connected {
			continue
		}
		calls.Go(func() { // ends with ctx
			asked := time.Now()
			r, err := rpc.Call(ctx, a.config.Source.Replication, peer.Node, kinds.CallBackupStatus, nil)
			if err != nil {
				return
			}
			location, p := readStatus(r)
			if location != blob.Canonical(a.config.Location) {
				return
			}
			p.node, p.roundTrip = peer.Node, time.Since(asked)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, p)
		})
	}
	calls.Wait()
	return all
}

// handleStatus responds with the location, whether the node uploads and whether it is able to, and the
// covered time in milliseconds since 1970. The state of its mountGuard and the retention in milliseconds follow.
func (a *Archiver) handleStatus(_ context.Context, _ *rpc.Reader, w *rpc.Writer) error {
	able, s := a.isAble(), a.update(func(*status) {})
	w.Bytes([]byte(s.location))
	for _, flag := range []bool{s.uploading, able} {
		if flag {
			w.Int(1)
		} else {
			w.Int(0)
		}
	}
	w.Int(s.covered.UnixMilli())
	w.Bool(a.store.guard.knowsLabel())
	w.Bool(a.store.guard.isDoubted())
	w.Int(a.config.Retention.Milliseconds())
	return nil
}

// AskSettings returns a node's canonical location and its retention, or zeros for what the node does not tell.
func AskSettings(ctx context.Context, transport rpc.Transport, node int32) (location string, retention time.Duration) {
	r, err := rpc.Call(ctx, transport, node, kinds.CallBackupStatus, nil)
	if err != nil {
		return "", 0
	}
	location, _ = readStatus(r)
	return location, time.Duration(r.Int()) * time.Millisecond
}

// readStatus reads the response of handleStatus up to the retention.
func readStatus(r *rpc.Reader) (location string, p peerStatus) {
	location = blob.Canonical(string(r.Bytes()))
	p.uploading, p.able, p.covered = r.Bool(), r.Bool(), time.UnixMilli(r.Int())
	p.knowsLabel, p.doubts = r.Bool(), r.Bool()
	return location, p
}

func (a *Archiver) noteSuccess(covered time.Time) {
	a.update(func(s *status) {
		if s.problem != "" {
			a.config.Logger.Info("backup works again")
		}
		s.problem, s.failedRounds, s.covered, s.progressed = "", 0, covered, time.Now()
		s.chainProblem = a.current.problem()
	})
}

func (a *Archiver) noteFailure(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	a.store.failures.Add(1)
	a.update(func(s *status) {
		if s.problem == "" {
			a.config.Logger.Warn("backup is falling behind; retrying", "error", err)
		}
		s.problem = err.Error()
	})
}

// noteRenewal records the outcome of an attempt to complete a new chain.
func (a *Archiver) noteRenewal(ctx context.Context, err error) {
	a.update(func(s *status) {
		switch {
		case err == nil || ctx.Err() != nil:
			s.renewalProblem = ""
		case s.renewalProblem == "":
			a.config.Logger.Warn("backup: cannot complete a new chain; retrying", "error", err)
			fallthrough
		default:
			a.store.failures.Add(1)
			s.renewalProblem = "no new chain can be completed, so old ones do not expire: " + err.Error()
		}
	})
}

// overdue is the age from which a backup counts as behind.
const overdue = time.Minute

// Stats describe the continuous backup as one node sees it.
type Stats struct {
	// Age is how much a disaster would lose now. Until the node knows of a point, it is the time since its start.
	Age time.Duration
	// Problem is "" unless the backup needs an operator's attention. It is why the node cannot upload, or else
	// a clause that begins with "the backup".
	Problem       string
	UploadedBytes int64 // by this node, like Failures
	Failures      int64
	// Doubt says why this node may have been started with a wrong location or wrong credentials.
	// A rolling restart must not go on meanwhile.
	Doubt string
}

// Stats may be called from any goroutine.
func (a *Archiver) Stats() Stats {
	s := a.update(func(*status) {})
	stats := Stats{Age: time.Since(s.started), UploadedBytes: a.store.bytes.Load(), Failures: a.store.failures.Load(), Doubt: s.doubt}
	stats.Problem = cmp.Or(s.mountProblem, s.otherCluster, s.locationProblem, s.renewalProblem, s.chainProblem, s.sharingProblem, s.accessProblem,
		s.checkProblem, s.absentChain, s.denial, s.hazard)
	if !s.covered.IsZero() {
		stats.Age = a.config.Source.Now().Sub(s.covered)
	}
	if s.mountProblem != "" || s.sharingProblem != "" { // The other nodes may be the ones with the wrong directory.
		stats.Age = max(stats.Age, time.Since(cmp.Or(s.sharedAt, s.started)))
	}
	switch {
	case stats.Age < -overdue:
		stats.Problem = "a wrong clock has dated the newest points " + FormatTime(s.covered) + "; back up to a new location"
	case (stats.Age > overdue || s.covered.IsZero()) && s.problem != "":
		stats.Problem = s.problem
	}
	stats.Age = max(time.Millisecond, stats.Age) // Zero stands for no backup.
	return stats
}
