package tier

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

// Parallel downloads share the link to the store, and a reader gets nothing of a piece before its last byte.
// So a node runs only as many downloads as the link carries in a few seconds, and the others wait in line.

const (
	// maxDownloads bounds the concurrent requests.
	maxDownloads = 64
	// windowTime is how long the running downloads should take. It is well below the patience of an HTTP read.
	windowTime = 3 * time.Second
	// firstWindow and firstChunk apply while the link's rate is unknown, which it is again after a pause of rateLasts.
	firstWindow = 4 << 20
	firstChunk  = 256 << 10
	maxWindow   = maxDownloads * maxPieceMemory
	rateLasts   = 10 * time.Second
	// windowGrowth is how many bytes each downloaded byte may add to the window. The bound keeps a short burst
	// from passing for the link's rate.
	windowGrowth = 16
)

// A link decides when downloads start. cache.mu guards it, except for arrived.
type link struct {
	window  int64     // the bytes that may be running
	isKnown bool      // The window follows from a measured rate.
	endedAt time.Time // of the last download

	// Each piece that is not loaded is either running or in a line. Directories and single blocks are urgent,
	// so that a replay does not hold up the readers of streams.
	urgent, bulk               []*piece
	running                    int
	runningBytes, waitingBytes int64

	arrived atomic.Int64 // counts the bytes of all downloads as they arrive
}

// limit returns the window.
func (l *link) limit() int64 {
	if l.window == 0 || l.running == 0 && time.Since(l.endedAt) > rateLasts {
		l.window, l.isKnown = firstWindow, false
	}
	return l.window
}

// share returns how large a chunk may be, so that the window has room for two of each partition that is being read.
func (l *link) share(scans int64) int64 {
	bytes := l.limit() / min(2*scans, maxDownloads)
	if !l.isKnown {
		return min(bytes, firstChunk)
	}
	return bytes
}

func (l *link) add(p *piece, isUrgent bool) {
	if l.waitingBytes += p.size(); isUrgent {
		l.urgent = append(l.urgent, p)
	} else {
		l.bulk = append(l.bulk, p)
	}
}

// next removes the piece whose turn it is from its line, or returns nil.
func (l *link) next() *piece {
	line, limit := &l.bulk, l.limit()
	if len(l.urgent) > 0 {
		line, limit = &l.urgent, limit+limit/2
	}
	if len(*line) == 0 || l.running >= maxDownloads || l.runningBytes >= limit {
		return nil
	}
	p := (*line)[0]
	*line, l.waitingBytes = slices.Delete(*line, 0, 1), l.waitingBytes-p.size()
	return p
}

// isHalfIdle reports whether the link has room for read-ahead.
func (l *link) isHalfIdle() bool {
	return l.waitingBytes == 0 && l.running < maxDownloads/2 && l.runningBytes < l.limit()/2
}

// A sample measures the link from a download's response on. It leaves out the wait for that response, because
// a store with a long latency needs more parallel requests, not fewer.
type sample struct {
	begin   sync.Once // guards the fields below
	since   time.Time // zero if the store reports no progress
	arrived int64     // link.arrived at that time
}

func (l *link) watch(ctx context.Context, s *sample) context.Context {
	return blob.WithProgress(ctx, func(bytes int) {
		s.begin.Do(func() { s.since, s.arrived = time.Now(), l.arrived.Load() })
		l.arrived.Add(int64(bytes))
	})
}

// adapt moves the window towards what the link has carried during a download. Once the rate is known, only a
// download that took too long narrows the window, since a short one may not have filled the link.
func (l *link) adapt(s *sample, size int64) {
	s.begin.Do(func() {})
	fits, took, carried := int64(maxWindow), time.Duration(0), size
	if !s.since.IsZero() {
		took, carried = max(time.Since(s.since), time.Microsecond), l.arrived.Load()-s.arrived
		fits = int64(min(maxWindow, float64(carried)*windowTime.Seconds()/took.Seconds()))
	}
	isFirst := !l.isKnown && carried >= firstChunk/2
	if fits > l.window || took > windowTime || isFirst {
		l.window = max(blockBytes, min(fits, l.window+windowGrowth*size))
		l.isKnown = l.isKnown || took > windowTime || isFirst
	}
}

// startDownloads starts those for which the link has room. The caller holds mu.
func (c *cache) startDownloads() {
	for p := c.link.next(); p != nil; p = c.link.next() {
		isCached := c.find(p.key) == p
		if isCached && time.Since(p.usedAt) < wantedFor && c.tier.spawn(func() { c.download(p) }) {
			c.link.running, c.link.runningBytes = c.link.running+1, c.link.runningBytes+p.size()
			continue
		}
		if isCached { // Its reader has probably left. Otherwise it asks again.
			c.remove(p)
		}
		close(p.done)
		c.wakeSoon(p.source.slice.Partition)
	}
}

func (c *cache) download(p *piece) {
	t, s, key := c.tier, &p.source.slice, p.source.key()
	f := t.config.Pool.Get(int(p.size()))
	defer f.Release()
	var measured sample
	err := t.getExtents(c.link.watch(t.ctx, &measured), key, p.extents, f.Bytes())
	var d *directory
	if err == nil && p.isDirectory() {
		d = parseDirectory(s, f.Bytes())
	}
	isDamage := IsLost(err) && t.isCurrent(&p.source)

	c.mu.Lock()
	p.loadedAt, p.directory, p.err = time.Now(), d, err
	if err == nil && d == nil {
		c.link.adapt(&measured, p.size())
		if c.find(p.key) == p {
			f.Retain()
			p.frame = f
		}
	}
	c.link.running, c.link.runningBytes, c.link.endedAt = c.link.running-1, c.link.runningBytes-p.size(), p.loadedAt
	c.startDownloads()
	known := c.damaged[key]
	if isDamage = isDamage && known == nil && len(c.damaged) < maxDamaged; isDamage {
		c.damaged[key] = p
	} else if err == nil && known != nil && known.key == p.key {
		delete(c.damaged, key)
	}
	warn := err != nil && t.ctx.Err() == nil && time.Since(c.warnedAt) >= time.Minute
	if warn {
		c.warnedAt = time.Now()
	}
	c.mu.Unlock()
	close(p.done)
	t.config.Wake(s.Partition)
	if isDamage {
		t.config.Logger.Error("cannot read cold records; run stela tier verify", "error", err)
	} else if warn {
		t.config.Logger.Warn("cannot download cold records", "error", err)
	}
}

func (t *Tier) getExtents(ctx context.Context, key string, extents []extent, into []byte) error {
	ctx, cancel := blob.WithStallTimeout(ctx, requestTimeout)
	defer cancel()
	err := t.config.Store.GetRange(ctx, key, int64(extents[0].start), into)
	if err == nil {
		t.downloaded.Add(int64(len(into)))
		if err = checkExtents(into, extents[0].start, extents); err == nil {
			return nil
		}
		err = fmt.Errorf("%s: %w", key, err)
	}
	t.failures.Add(1)
	t.suspicious.Store(true)
	return err
}
