package tier

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/layout"
)

const (
	// reservedFor is how long a piece waits for its reader before others may evict it. Without that, many
	// readers would evict each other's pieces, and none would advance.
	reservedFor = 3 * time.Second
	// wantedFor is how long after its last use read-ahead spares a piece that has unread blocks.
	wantedFor = 15 * time.Second
	// failureLasts is how long readers share the error of a download.
	failureLasts = 500 * time.Millisecond
	// roomPoll is how soon a reader that found no room tries again.
	roomPoll = 20 * time.Millisecond
	// maxDownloads bounds the concurrent requests.
	maxDownloads = 64
	// maxDamaged bounds the damaged slices that a node remembers.
	maxDamaged = 16
)

// A coldRun is a slice with its shard.
type coldRun struct {
	shard record.Shard
	slice layout.Slice
}

func (c *coldRun) key() string { return Key(c.shard, &c.slice) }

type pieceKey struct {
	nonce      uint64
	start, end uint32
}

func keyOf(source *coldRun, extents []extent) pieceKey {
	return pieceKey{source.slice.Nonce, extents[0].start, extents[len(extents)-1].end()}
}

// A piece is a range of an object that one request downloads. cache.mu guards it.
type piece struct {
	key     pieceKey
	source  coldRun
	extents []extent
	place   *list.Element
	done    chan struct{}

	usedAt    time.Time
	loadedAt  time.Time // zero during the download
	frame     *frame.Frame
	directory *directory // replaces the frame if the piece is the object's directory
	err       error

	consumed bool // Its reader has reached its end.
	ahead    int  // how many chunks to read ahead when it is first used
}

func (p *piece) memory() int64 { return int64(frame.ClassSize(int(p.key.end - p.key.start))) }

// The ranks of pieces, in the order of their eviction.
const (
	rankSpent     = iota // No reader is expected.
	rankWanted           // Only a reader that waits may evict this rank and the next.
	rankDirectory        // Without it, the slice's other pieces cannot be found.
	rankReserved         // It is not evicted.
)

func (p *piece) rank(now time.Time) int {
	switch {
	case p.loadedAt.IsZero():
		return rankReserved
	case p.err != nil || p.consumed:
		return rankSpent
	case now.Sub(p.loadedAt) < reservedFor:
		return rankReserved
	case now.Sub(p.usedAt) >= wantedFor:
		return rankSpent
	case p.directory != nil:
		return rankDirectory
	}
	return rankWanted
}

// A cache downloads and keeps pieces within a budget.
type cache struct {
	tier *Tier

	mu        sync.Mutex // guards the fields below
	pieces    map[pieceKey]*piece
	byUse     list.List // of *piece, the least recently used first
	bytes     int64
	downloads int
	refused   map[record.Partition]bool // whose readers wait for room
	damaged   map[string]*piece         // by the object's key
	warnedAt  time.Time                 // of a failed download
}

func (c *cache) init(t *Tier) {
	c.tier, c.pieces, c.refused, c.damaged = t, map[pieceKey]*piece{}, map[record.Partition]bool{}, map[string]*piece{}
}

// get returns a piece, and starts its download if necessary. It returns nil if there is no room. A piece
// that nobody waits for yet may use only half of the room. The caller holds mu.
func (c *cache) get(source *coldRun, extents []extent, isAwaited bool) *piece {
	key := keyOf(source, extents)
	if p := c.pieces[key]; p != nil && (p.err == nil || time.Since(p.loadedAt) < failureLasts) {
		c.byUse.MoveToBack(p.place)
		p.usedAt = time.Now()
		return p
	} else if p != nil {
		c.remove(p)
	}
	p := &piece{key: key, source: *source, extents: extents, done: make(chan struct{}), usedAt: time.Now(), ahead: 1}
	if !isAwaited && !c.isHalfFree(p.memory()) || c.downloads >= maxDownloads || !c.makeRoom(p.memory()) || !c.tier.spawn(func() { c.download(p) }) {
		return nil
	}
	c.pieces[key], p.place = p, c.byUse.PushBack(p)
	c.bytes += p.memory()
	c.downloads++
	return p
}

func (c *cache) isHalfFree(wanted int64) bool {
	excess, now := c.bytes+wanted-c.tier.config.CacheBytes/2, time.Now()
	for e := c.byUse.Front(); e != nil && excess > 0; e = e.Next() {
		if p := e.Value.(*piece); p.rank(now) == rankSpent {
			excess -= p.memory()
		}
	}
	return excess <= 0 && c.downloads < maxDownloads/2
}

// makeRoom lets one piece exceed the budget, so that the largest batch can be read beside its directory.
func (c *cache) makeRoom(wanted int64) bool {
	limit, now := c.tier.config.CacheBytes, time.Now()
	wanted = min(wanted, limit/2)
	for rank := range rankReserved {
		for e := c.byUse.Front(); e != nil && c.bytes+wanted > limit; {
			p := e.Value.(*piece)
			if e = e.Next(); p.rank(now) == rank {
				c.remove(p)
			}
		}
	}
	return c.bytes+wanted <= limit
}

func (c *cache) remove(p *piece) {
	delete(c.pieces, p.key)
	c.byUse.Remove(p.place)
	c.bytes -= p.memory()
	if p.frame != nil {
		p.frame.Release()
		p.frame = nil
	}
}

func (c *cache) drop(isChosen func(*piece) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pieces {
		if isChosen(p) {
			c.remove(p)
		}
	}
}

// wakeSoon makes the readers of a partition look for room again. The caller holds mu.
func (c *cache) wakeSoon(partition record.Partition) {
	if len(c.refused) == 0 {
		c.tier.spawn(func() {
			_ = sleep.For(c.tier.ctx, roomPoll) // The readers notice a shutdown themselves.
			c.mu.Lock()
			refused := c.refused
			c.refused = map[record.Partition]bool{}
			c.mu.Unlock()
			for partition := range refused {
				c.tier.config.Wake(partition)
			}
		})
	}
	c.refused[partition] = true
}

func (c *cache) download(p *piece) {
	t, s, key := c.tier, &p.source.slice, p.source.key()
	f := t.config.Pool.Get(int(p.key.end - p.key.start))
	defer f.Release()
	err := t.getExtents(key, p.extents, f.Bytes())
	var d *directory
	if err == nil && p.key.end == s.Bytes {
		d = parseDirectory(s, f.Bytes())
	}
	isDamage := (errors.Is(err, ErrDamaged) || errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrTooShort)) && t.isCurrent(&p.source)

	c.mu.Lock()
	c.downloads--
	p.loadedAt, p.directory, p.err = time.Now(), d, err
	if err == nil && d == nil && c.pieces[p.key] == p {
		f.Retain()
		p.frame = f
	}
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

func (t *Tier) getExtents(key string, extents []extent, into []byte) error {
	ctx, cancel := context.WithTimeout(t.ctx, requestTimeout*time.Duration(1+len(into)/(4*chunkBytes)))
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

// recheckDamage finds out which of the damaged slices have been repaired or removed.
func (c *cache) recheckDamage() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, p := range c.damaged {
		if c.tier.isCurrent(&p.source) {
			c.get(&p.source, p.extents, true)
		} else {
			delete(c.damaged, key)
		}
	}
}

func (c *cache) status() (bytes int64, problem string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.damaged {
		problem = max(problem, p.err.Error()+"; run stela tier verify")
	}
	return c.bytes, problem
}
