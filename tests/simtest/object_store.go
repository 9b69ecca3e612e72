package simtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
)

// A storeFault is a way in which the object store misbehaves.
type storeFault string

const (
	storeWorks    storeFault = ""
	storeDown     storeFault = "store-down"
	storeHangs    storeFault = "store-hangs"
	storeSlow     storeFault = "store-slow"
	storeFlaky    storeFault = "store-flaky"    // Requests fail, and some of them take effect anyway, even later.
	storeCorrupts storeFault = "store-corrupts" // Every other download of an object has a flipped bit.
	storeCutOff   storeFault = "store-cut-off"  // One machine cannot reach it.

	storeRefusesEntries storeFault = "store-refuses-entries" // Only uploads of log entries fail, not those of slices or points.
	storeRefusesShards  storeFault = "store-refuses-shards"  // Those of slices and snapshots fail too.
)

var storeFaults = []storeFault{storeDown, storeHangs, storeSlow, storeFlaky, storeFlaky, storeCorrupts, storeCutOff}

// storeTimeout is when a real client gives a request up.
const storeTimeout = time.Minute

var errStore = errors.New("the object store has failed")

// An objectStore is a bucket in memory.
type objectStore struct {
	grace   time.Duration // of the nodes that start with this tier
	instant bool          // Its requests take no time.
	mounts  sync.Map      // the *objectStore that a host sees in place of this one

	mu        sync.Mutex // guards the fields below
	objects   map[string][]byte
	random    *rand.Rand
	fault     storeFault
	cutOff    string // the host, with storeCutOff
	corrupted map[string]bool
	changedAt time.Time       // of fault
	late      map[string]bool // the objects that have arrived after their Put had failed
	counts    map[string]int  // of what has happened to slices
	hold      *hold           // nil unless a request is to be delayed
}

// A hold delays the next Put or List that matches.
type hold struct {
	matches         func(key string) bool
	begun, released chan struct{}
}

func newObjectStore(seed uint64) *objectStore {
	return &objectStore{
		objects: map[string][]byte{}, random: rand.New(rand.NewPCG(seed, 400)),
		corrupted: map[string]bool{}, late: map[string]bool{}, counts: map[string]int{},
	}
}

func (s *objectStore) setFault(fault storeFault, host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if fault != s.fault {
		s.changedAt = time.Now()
	}
	s.fault, s.cutOff = fault, host
}

// failFor begins a fault, and closes the channel when it has ended.
func (s *objectStore) failFor(fault storeFault, host string, lasts time.Duration) <-chan struct{} {
	ended := make(chan struct{})
	s.setFault(fault, host)
	time.AfterFunc(lasts, func() {
		s.setFault(storeWorks, "")
		close(ended)
	})
	return ended
}

func (s *objectStore) hasFailedSince(t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fault != storeWorks || s.changedAt.After(t)
}

func (s *objectStore) refuses(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fault == storeRefusesEntries && strings.HasSuffix(key, ".log") ||
		s.fault == storeRefusesShards && strings.Contains(key, "/shard-")
}

// holdNext delays a request until release is called. await returns when that request has arrived.
func (s *objectStore) holdNext(matches func(key string) bool) (await func(context.Context) error, release func()) {
	h := &hold{matches, make(chan struct{}), make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hold = h
	return func(ctx context.Context) error {
		select {
		case <-h.begun:
			return nil
		case <-ctx.Done():
			return errors.New("no node sends the expected request to the store")
		}
	}, func() { close(h.released) }
}

func (s *objectStore) awaitRelease(key string) {
	s.mu.Lock()
	h := s.hold
	if h == nil || !h.matches(key) {
		s.mu.Unlock()
		return
	}
	s.hold = nil
	s.mu.Unlock()
	close(h.begun)
	<-h.released
}

// count notes what happens to an object if that is a slice. The caller holds mu.
func (s *objectStore) count(what, key string) {
	if isSlice(key) && s.objects[key] != nil {
		s.counts[what]++
	}
}

// copy returns a store without faults that has the present objects, or nil for nil.
func (s *objectStore) copy() *objectStore {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := newObjectStore(0)
	c.objects, c.late, c.counts = maps.Clone(s.objects), maps.Clone(s.late), maps.Clone(s.counts)
	return c
}

// keysWith returns the objects that contain a text.
func (s *objectStore) keysWith(text string) (keys []string) {
	for key, data := range s.copy().objects {
		if bytes.Contains(data, []byte(text)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// A storeClient is the blob.Store of a node, or of the checks if it has no process.
type storeClient struct {
	store   *objectStore
	host    string
	process *process
}

// A fate is what happens to a request.
type fate struct {
	delay, lateBy time.Duration // The response takes the first, and the effect both.
	fails, lost   bool
}

func (c storeClient) drawFate() fate {
	s := c.store
	s.mu.Lock()
	defer s.mu.Unlock()
	f := fate{delay: time.Duration(s.random.Int64N(int64(20 * time.Millisecond)))}
	switch {
	case s.instant:
		f.delay = 0
	case c.process != nil && c.process.hasExited(), s.fault == storeDown, s.fault == storeCutOff && s.cutOff == c.host:
		f.fails, f.lost = true, true
	case s.fault == storeHangs:
		f = fate{delay: storeTimeout, fails: true, lost: true}
	case s.fault == storeSlow:
		f.delay *= 200
	case s.fault == storeFlaky && s.random.IntN(6) == 0:
		f.fails, f.lost = true, s.random.IntN(2) == 0
		f.lateBy = time.Duration(s.random.Int64N(2) * s.random.Int64N(int64(20*time.Second)))
	}
	return f
}

// request calls do with the store's mutex held, unless the request is lost.
func (c storeClient) request(ctx context.Context, do func(s *objectStore)) error {
	if other, found := c.store.mounts.Load(c.host); found {
		c.store = other.(*objectStore)
	}
	f, locked := c.drawFate(), func() {
		c.store.mu.Lock()
		defer c.store.mu.Unlock()
		do(c.store)
	}
	if err := sleep.For(ctx, f.delay); err != nil {
		return err
	}
	if !f.fails {
		locked()
		return nil
	}
	if !f.lost {
		time.AfterFunc(f.lateBy, locked)
	}
	return errStore
}

// Put implements blob.Store.
func (c storeClient) Put(ctx context.Context, key string, data []byte) error {
	data = bytes.Clone(data)
	c.store.awaitRelease(key)
	if c.store.refuses(key) {
		return errStore
	}
	var returned atomic.Int64
	defer func() { returned.Store(time.Now().UnixNano()) }()
	return c.request(ctx, func(s *objectStore) {
		s.objects[key] = data
		s.count("uploaded slices", key)
		if at := returned.Load(); at != 0 && at < time.Now().UnixNano() {
			s.late[key] = true
		}
	})
}

// Delete implements blob.Store.
func (c storeClient) Delete(ctx context.Context, key string) error {
	return c.request(ctx, func(s *objectStore) {
		s.count("deleted slices", key)
		delete(s.objects, key)
	})
}

// Get implements blob.Store.
func (c storeClient) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	data, err := c.download(ctx, key, func(*objectStore) {})
	if err != nil {
		return nil, err
	}
	return append(buffer[:0], data...), nil
}

// download returns bytes that the caller must not change. It calls arrived with the store's mutex held.
func (c storeClient) download(ctx context.Context, key string, arrived func(*objectStore)) ([]byte, error) {
	var data []byte
	err := c.request(ctx, func(s *objectStore) {
		arrived(s)
		data = s.objects[key]
		if s.corrupted[key] = s.fault == storeCorrupts && data != nil && !s.corrupted[key]; s.corrupted[key] {
			data = bytes.Clone(data)
			data[s.random.IntN(len(data))] ^= 1 << s.random.IntN(8)
		}
	})
	if err != nil {
		return nil, err
	}
	if data == nil {
		return nil, fmt.Errorf("%s: %w", key, blob.ErrNotFound)
	}
	return data, nil
}

// GetRange implements blob.Store.
func (c storeClient) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	data, err := c.download(ctx, key, func(s *objectStore) {
		if offset == 0 && len(buffer) > 1 { // Probes and rebuilds read only the end of a slice.
			s.count("cold reads", key)
		}
	})
	if err == nil && copy(buffer, data[min(int(offset), len(data)):]) < len(buffer) {
		return blob.ErrTooShort
	}
	return err
}

// List implements blob.Store.
func (c storeClient) List(ctx context.Context, dir string) (entries []blob.Entry, err error) {
	c.store.awaitRelease(dir)
	sizes := map[string]int64{}
	err = c.request(ctx, func(s *objectStore) {
		for key, data := range s.objects {
			if name, below := strings.CutPrefix(key, dir); !below {
				continue
			} else if end := strings.IndexByte(name, '/'); end >= 0 {
				sizes[name[:end+1]] = 0
			} else {
				sizes[name] = int64(len(data))
			}
		}
	})
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		entries = append(entries, blob.Entry{Name: name, Bytes: sizes[name]})
	}
	return entries, nil
}
