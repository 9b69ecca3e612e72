package tier

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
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
	loadedAt  time.Time // zero until the download has ended
	frame     *frame.Frame
	directory *directory // replaces the frame if the piece is the object's directory
	err       error

	consumed bool // Its reader has reached its end.
	ahead    int  // how many chunks to read ahead when it is first used
}

func (p *piece) size() int64 { return int64(p.key.end - p.key.start) }

func (p *piece) memory() int64 { return int64(frame.ClassSize(int(p.size()))) }

func (p *piece) isDirectory() bool { return p.key.end == p.source.slice.Bytes }

// isOutdated reports whether a failed download may be repeated.
func (p *piece) isOutdated() bool { return p.err != nil && time.Since(p.loadedAt) >= failureLasts }

// The ranks of pieces, in the order of their eviction.
const (
	rankSpent     = iota // No reader is expected.
	rankIdle             // Its reader is slow, or has left.
	rankFinished         // Its reader has just reached its end, and may read its last block again.
	rankWanted           // Only a reader that waits may evict this rank and the next.
	rankDirectory        // Without it, the slice's other pieces cannot be found.
	rankReserved         // It is not evicted.
)

func (p *piece) rank(now time.Time) int {
	switch {
	case p.loadedAt.IsZero():
		return rankReserved
	case p.err != nil, now.Sub(p.usedAt) >= scanLasts, p.consumed && now.Sub(p.usedAt) >= reservedFor:
		return rankSpent
	case p.consumed:
		return rankFinished
	case now.Sub(p.loadedAt) < reservedFor:
		return rankReserved
	case now.Sub(p.usedAt) >= wantedFor:
		return rankIdle
	case p.directory != nil:
		return rankDirectory
	}
	return rankWanted
}

// A cache downloads and keeps pieces within a budget.
type cache struct {
	tier *Tier

	mu       sync.Mutex          // guards the fields below
	pieces   map[uint64][]*piece // by the slice's nonce
	byUse    list.List           // of *piece, the least recently used first
	bytes    int64
	link     link
	scans    map[record.Partition]*scan
	prunedAt time.Time                 // of scans
	refused  map[record.Partition]bool // whose readers wait for room
	damaged  map[string]*piece         // by the object's key
	warnedAt time.Time                 // of a failed download
}

func (c *cache) init(t *Tier) {
	c.tier, c.pieces, c.refused, c.damaged = t, map[uint64][]*piece{}, map[record.Partition]bool{}, map[string]*piece{}
	c.scans = map[record.Partition]*scan{}
}

// A need says why a piece is wanted.
type need int

const (
	needAhead  need = iota // No reader waits for it yet, so it may use only half of the cache and of the link.
	needBulk               // A sequential reader waits for it.
	needUrgent             // It is a directory, or a single block for a reader that wants no more.
)

func (c *cache) find(key pieceKey) *piece {
	for _, p := range c.pieces[key.nonce] {
		if p.key == key {
			return p
		}
	}
	return nil
}

// get returns a piece, and orders its download if necessary. It returns nil if there is no room. The caller holds mu.
func (c *cache) get(source *coldRun, extents []extent, why need) *piece {
	key := keyOf(source, extents)
	if p := c.find(key); p != nil && !p.isOutdated() {
		c.byUse.MoveToBack(p.place)
		p.usedAt = time.Now()
		return p
	} else if p != nil {
		c.remove(p)
	}
	p := &piece{key: key, source: *source, extents: extents, done: make(chan struct{}), usedAt: time.Now(), ahead: 1}
	if !c.admits(p, why) {
		return nil
	}
	c.pieces[key.nonce], p.place = append(c.pieces[key.nonce], p), c.byUse.PushBack(p)
	c.bytes += p.memory()
	if why == needBulk && len(c.scans) == 1 && !c.link.isKnown { // That makes up for the small first chunk.
		p.ahead = 2
	}
	c.link.add(p, why == needUrgent)
	c.startDownloads()
	return p
}

func (c *cache) admits(p *piece, why need) bool {
	switch {
	case c.tier.ctx.Err() != nil:
		return false
	case why == needAhead && (!c.link.isHalfIdle() || !c.isHalfFree(p.memory())):
		return false
	case why == needBulk && c.link.waitingBytes > c.tier.config.CacheBytes/4: // A long line must leave room for urgent pieces.
		return false
	}
	return c.makeRoom(p.memory())
}

func (c *cache) isHalfFree(wanted int64) bool {
	excess, now := c.bytes+wanted-c.tier.config.CacheBytes/2, time.Now()
	for e := c.byUse.Front(); e != nil && excess > 0; e = e.Next() {
		if p := e.Value.(*piece); p.rank(now) < rankWanted {
			excess -= p.memory()
		}
	}
	return excess <= 0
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
	nonce := p.key.nonce
	if c.pieces[nonce] = slices.DeleteFunc(c.pieces[nonce], func(other *piece) bool { return other == p }); len(c.pieces[nonce]) == 0 {
		delete(c.pieces, nonce)
	}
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
	for e := c.byUse.Front(); e != nil; {
		p := e.Value.(*piece)
		if e = e.Next(); isChosen(p) {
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

// recheckDamage finds out which of the damaged slices have been repaired or removed.
func (c *cache) recheckDamage() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, p := range c.damaged {
		if c.tier.isCurrent(&p.source) {
			c.get(&p.source, p.extents, needUrgent)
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
