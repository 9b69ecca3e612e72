package backup

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/tier"
)

const (
	// pointInterval is the time between two points. A disaster loses that much and the time of an upload,
	// and a few seconds more if the uploading node has just failed.
	pointInterval = 10 * time.Second
	// pacedTime is how long the upload of a point gives way to the producers. After that, the point is late.
	pacedTime = 4 * time.Second
	// pollInterval is how often a node checks whether it has to take over, and the pause after a failure.
	pollInterval = 2 * time.Second
	// A chain that has not advanced for this long is read from the store again, since another node may
	// have continued or deleted it.
	reopenAfter = time.Minute
	// minRenewalBytes keeps a small cluster from starting new chains all the time.
	minRenewalBytes = 1 << 30
	// expiriesPerRetention is how often within the retention the old chains are looked at.
	expiriesPerRetention = 24
)

// DefaultRetention is how far back a continuous backup reaches by default.
const DefaultRetention = 7 * 24 * time.Hour

// Config configures an Archiver.
type Config struct {
	Node      int32
	Location  string // Nodes with the same one take turns.
	Store     blob.Store
	Retention time.Duration
	Source    *Source
	Ready     func() error // whether the node has caught up
	Logger    *slog.Logger
	Warning   string // what the node knows to be wrong with the location, as in Stats.Problem
	DataDir   string // the node's, if it is on the operating system's file system
	// CatchUpBytes is the memory for further uploads of entries while a point is late. Slices take up to twice as much.
	CatchUpBytes int64
}

// An Archiver backs the cluster up continuously, whenever no other node does.
type Archiver struct {
	config  Config
	store   *meteredStore
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex // guards status
	status status

	// The fields below belong to the goroutine of run, and after its end to Finish and Close.
	current    *chain
	advanced   time.Time // when current last did
	renewal    *job[*chain]
	expiry     *job[error]
	nextExpiry time.Time
	check      *job[checkResult]
	nextCheck  time.Time
	nextSample time.Time // Checks before then only list the objects.
	finished   bool      // Finish has run, and not out of time.
	probed     bool      // The directory has accepted a probe.
}

// A job runs in the background while the archiver adds points.
type job[T any] struct {
	result chan T // of capacity 1
	cancel context.CancelFunc
}

func startJob[T any](ctx context.Context, running *sync.WaitGroup, work func(context.Context) T) *job[T] {
	ctx, cancel := context.WithCancel(ctx)
	j := &job[T]{make(chan T, 1), cancel}
	running.Go(func() { // ends with ctx
		defer cancel()
		j.result <- work(ctx)
	})
	return j
}

// poll returns the result if the job exists and has ended.
func (j *job[T]) poll() (result T, done bool) {
	if done = j != nil && len(j.result) > 0; done {
		result = <-j.result
	}
	return result, done
}

// NewArchiver returns an archiver that responds to the other nodes. It must be called before
// replication starts.
func NewArchiver(config Config) *Archiver {
	a := &Archiver{config: config, status: status{location: config.Location}}
	a.store = &meteredStore{Store: config.Store, guard: newMountGuard(&config), onFailure: a.noteFailure}
	rpc.Handle(config.Source.Replication, kinds.CallBackupStatus, a.handleStatus)
	return a
}

// Start begins to work, until Close.
func (a *Archiver) Start() {
	ctx, stop := context.WithCancel(context.Background())
	a.stop = stop
	a.update(func(s *status) { s.started = time.Now() })
	reporting := blob.WithRetryReport(ctx, func(err error) { a.noteFailure(ctx, err) })
	a.running.Go(func() { a.run(reporting) })     // ends at Close
	a.running.Go(func() { a.watchLocation(ctx) }) // ends at Close
	a.warn(&a.status.locationProblem, a.config.Warning)
	if blob.IsBucket(a.config.Store) {
		a.update(func(s *status) { s.doubt = unprobed })
		a.running.Go(func() { a.watchBucket(ctx) }) // ends at Close
	}
}

func (a *Archiver) run(ctx context.Context) {
	for wait := time.Duration(0); sleep.For(ctx, wait) == nil; {
		began := time.Now()
		if wait = pollInterval; !a.takeTurn(ctx) {
			a.advanced = time.Time{} // Another node may continue the chain.
			continue
		}
		if err := a.round(blob.WithPace(ctx, pacedTime)); err != nil {
			a.noteFailure(ctx, err)
			a.update(func(s *status) { s.failedRounds++ })
			continue
		}
		wait = pointInterval - time.Since(began)
	}
}

// prepare finds the chain that gets the next point.
func (a *Archiver) prepare(ctx context.Context) error {
	if next, done := a.renewal.poll(); done {
		if a.renewal = nil; next != nil {
			a.current, a.advanced = next, time.Time{} // open compares it with the other chains.
		}
	}
	usable, err := a.isCurrentUsable(ctx)
	if err == nil && !usable {
		err = a.open(ctx)
	}
	return err
}

// round adds a point, and looks after the chains.
func (a *Archiver) round(ctx context.Context) error {
	if err := a.prepare(ctx); err != nil {
		return err
	}
	a.checkCurrent(ctx)
	a.update(func(s *status) {
		s.unfinished = a.current.head.Newest == nil || a.renewal != nil
		s.chainProblem = cmp.Or(a.current.problem(), s.chainProblem) // Only a new point ends a problem.
	})
	a.current.extraUploads, a.current.head.Retention = int(a.config.CatchUpBytes/objectBytes), a.config.Retention
	covered, err := a.current.advance(ctx)
	if errors.Is(err, ErrDamaged) {
		a.current = nil
	}
	if err != nil {
		return err
	}
	a.advanced = time.Now()
	a.noteSuccess(covered)
	if a.renewal == nil && a.needsRenewal() {
		a.config.Logger.Info("backup: starting a new chain", "after", a.current.dir)
		a.renewal = startJob(ctx, &a.running, a.completeChain)
		a.update(func(s *status) { s.unfinished = true })
	}
	a.expireOld(ctx)
	return nil
}

func (a *Archiver) isCurrentUsable(ctx context.Context) (bool, error) {
	if a.current == nil || time.Since(a.advanced) >= reopenAfter {
		return false, nil
	}
	if a.current.head.Newest == nil {
		return !a.mayExpire(a.current), nil
	}
	return a.isIntact(ctx, a.current.dir, a.current.head)
}

// isIntact reports whether a chain still has its first point. Otherwise an operator or a rule of the
// bucket has deleted it, and further points could not be restored.
func (a *Archiver) isIntact(ctx context.Context, dir string, h head) (bool, error) {
	_, err := a.store.Get(ctx, dir+pointKey(h.First), nil)
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// mayExpire reports whether an unfinished chain has not grown for so long that another node might delete it.
func (a *Archiver) mayExpire(c *chain) bool {
	return a.config.Source.Now().Sub(c.head.Updated) > a.config.Retention/2
}

// open continues the cluster's newest chain, or else this node's first upload, or begins a chain.
func (a *Archiver) open(ctx context.Context) error {
	source := a.config.Source
	heads, err := readHeads(ctx, a.store)
	if err == nil && len(heads) == 0 {
		err = tier.CheckOutside(ctx, a.config.Store)
	}
	if err != nil {
		return err
	}
	a.noteOtherClusters(heads)
	var newest head
	var lastPoint time.Time
	var dir string
	for name, h := range heads {
		if name == "" {
			return errors.New("the location is the directory of one chain; name the directory above it")
		}
		if h.Cluster != source.cluster() || !h.Continuous || h.Newest == nil {
			continue
		}
		if h.Newest.Time.After(lastPoint) {
			lastPoint = h.Newest.Time
		}
		if h.First.After(newest.First) {
			newest, dir = h, name
		}
	}
	resumes := dir != ""
	if resumes {
		source.stamp(newest.Updated)
		resumes, err = a.isIntact(ctx, dir, newest)
	}
	if resumes {
		resumes, err = a.continues(ctx, dir, newest.Newest)
	}
	switch {
	case err != nil:
		return err
	case resumes:
		a.current = resumeChain(source, a.store, dir, newest)
	case a.current == nil || a.current.head.Newest != nil || a.mayExpire(a.current):
		if a.current, err = a.beginChain(ctx); err != nil {
			return err
		}
	}
	a.current.supersedes, a.advanced = lastPoint, time.Now()
	if time.Since(a.update(func(*status) {}).gaveWay) > 2*giveWayInterval { // Slow nodes that take turns keep their pace.
		a.nextCheck = time.Time{}
	}
	a.config.Logger.Info("backup: this node uploads", "chain", a.current.dir, "new", !resumes)
	return nil
}

// needsRenewal reports whether a new chain is due. Only that lets dead and erased records leave the
// store, and keeps a restore from reading far more than the cluster holds. It also replaces a damaged chain.
func (a *Archiver) needsRenewal() bool {
	source := a.config.Source
	return a.current.head.Damage != "" || source.Now().Sub(a.current.head.First) > a.config.Retention ||
		a.current.bytes > 2*source.Bytes()+minRenewalBytes
}

// completeChain returns a new chain once it has its first point, and nil if the context ends before.
func (a *Archiver) completeChain(ctx context.Context) *chain {
	for c := (*chain)(nil); ; {
		var err error
		if c == nil || a.mayExpire(c) {
			c, err = a.beginChain(ctx)
		}
		if err == nil {
			_, err = c.advance(ctx)
		}
		if a.noteRenewal(ctx, err); err == nil {
			return c
		}
		if errors.Is(err, ErrDamaged) {
			c = nil
		}
		if sleep.For(ctx, pointInterval) != nil {
			return nil
		}
	}
}

func (a *Archiver) expireOld(ctx context.Context) {
	if err, done := a.expiry.poll(); done {
		if a.expiry = nil; err != nil {
			a.store.failures.Add(1)
			a.config.Logger.Warn("backup: cannot delete an expired chain", "error", err)
		}
	}
	// While the chain is damaged, an older one may be the only one that restores.
	if a.expiry != nil || time.Now().Before(a.nextExpiry) || a.current.head.Damage != "" || a.config.Source.View().IsRetentionPaused() {
		return
	}
	a.nextExpiry = time.Now().Add(a.config.Retention / expiriesPerRetention)
	now, inUse, renewing := a.config.Source.Now(), a.current.dir, a.renewal != nil
	a.expiry = startJob(ctx, &a.running, func(ctx context.Context) error {
		err := expire(ctx, a.store, a.config.Source.cluster(), now, a.config.Retention, func(dir string, h head) bool {
			return dir == inUse || renewing && h.Newest == nil // A slow upload may look abandoned.
		})
		return cmp.Or(err, expireCopies(ctx, a.store, a.config.Source.liveSlices))
	})
}

// A meteredStore counts the uploads, and reports a failure at once, although the others may take long to end.
type meteredStore struct {
	blob.Store
	guard           *mountGuard
	onFailure       func(context.Context, error)
	bytes, failures atomic.Int64
}

func (m *meteredStore) Put(ctx context.Context, key string, data []byte) error {
	err := m.guard.beforePut(ctx)
	if err == nil {
		err = m.Store.Put(ctx, key, data)
	}
	if err != nil {
		m.onFailure(ctx, err)
		return err
	}
	m.bytes.Add(int64(len(data)))
	return nil
}
