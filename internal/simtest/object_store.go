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
)

var storeFaults = []storeFault{storeDown, storeHangs, storeSlow, storeFlaky, storeFlaky, storeCorrupts, storeCutOff}

// storeTimeout is when a real client gives a request up.
const storeTimeout = time.Minute

var errStore = errors.New("the object store has failed")

// An objectStore is a bucket in memory.
type objectStore struct {
	mu        sync.Mutex // guards the fields below
	objects   map[string][]byte
	random    *rand.Rand
	fault     storeFault
	cutOff    string // the host, with storeCutOff
	corrupted map[string]bool
}

func newObjectStore(seed uint64) *objectStore {
	return &objectStore{objects: map[string][]byte{}, random: rand.New(rand.NewPCG(seed, 400)), corrupted: map[string]bool{}}
}

func (s *objectStore) setFault(fault storeFault, host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault, s.cutOff = fault, host
}

// copy returns a store without faults that has the present objects.
func (s *objectStore) copy() *objectStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := newObjectStore(0)
	c.objects = maps.Clone(s.objects)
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
	return c.request(ctx, func(s *objectStore) { s.objects[key] = data })
}

// Delete implements blob.Store.
func (c storeClient) Delete(ctx context.Context, key string) error {
	return c.request(ctx, func(s *objectStore) { delete(s.objects, key) })
}

// Get implements blob.Store.
func (c storeClient) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	var data []byte
	err := c.request(ctx, func(s *objectStore) {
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
	return append(buffer[:0], data...), nil
}

// GetRange implements blob.Store.
func (c storeClient) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	data, err := c.Get(ctx, key, nil)
	if err == nil && copy(buffer, data[min(int(offset), len(data)):]) < len(buffer) {
		return blob.ErrTooShort
	}
	return err
}

// List implements blob.Store.
func (c storeClient) List(ctx context.Context, dir string) (entries []blob.Entry, err error) {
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
