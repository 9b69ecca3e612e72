package streams

import (
	"fmt"
	"hash/maphash"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// headSlots is how many streams of a shard are remembered at most: a power of two.
const headSlots = 128 << 10

// Heads asserts on a replica that the versions of streams are dense. It remembers the newest versions, so that this takes one
// look into memory each. A stream's slot follows from its hash; the next stream of the same slot replaces it, and the index is
// asked again.
type Heads struct {
	index   *index.Index
	seed    maphash.Seed
	slots   []headSlot       // none before the first stream
	round   uint64           // the present batch of entries, whose versions are not in the index yet
	evicted map[uint64]int64 // by hash: what the present round set and replaced
	pending []pendingVersion

	prefetched uint64 // keeps the compiler from removing the first loop of Check
}

// A pendingVersion was added but not checked yet.
type pendingVersion struct {
	hash      uint64
	partition record.Partition
	key       []byte
	version   int64
}

type headSlot struct {
	hash    uint64
	version int64
	round   uint64 // 0: empty
}

// NewHeads returns the heads of the streams of one shard.
func NewHeads(db *index.Index) *Heads {
	return &Heads{index: db, seed: maphash.MakeSeed(), evicted: map[uint64]int64{}}
}

// Clear forgets everything, because the index is replaced.
func (h *Heads) Clear() {
	clear(h.slots)
	clear(h.evicted)
}

// BeginRound begins another batch of entries, numbered from 1: what came before is in the index.
func (h *Heads) BeginRound(round uint64) {
	h.round = round
	h.dropPending()
	clear(h.evicted)
}

// Add notes a stream's next version. The key must not change before Check.
func (h *Heads) Add(partition record.Partition, key []byte, version int64) {
	if h.slots == nil {
		h.slots = make([]headSlot, headSlots)
	}
	h.pending = append(h.pending, pendingVersion{h.hash(partition, key), partition, key, version})
}

// Check returns an error unless each version that was added follows its stream's newest one. It
// must be called before the index gets the versions.
func (h *Heads) Check() error {
	defer h.dropPending()
	// The slots are rarely in the processor's cache. In a short loop it waits for many at once.
	for i := range h.pending {
		h.prefetched += h.slots[h.pending[i].hash%headSlots].hash
	}
	for _, v := range h.pending {
		if err := h.advance(v.hash, v.partition, v.key, v.version); err != nil {
			return err
		}
	}
	return nil
}

func (h *Heads) dropPending() {
	clear(h.pending)
	h.pending = h.pending[:0]
}

// advance moves a stream's newest version to the given one. It is an error when that is not the next.
func (h *Heads) advance(hash uint64, partition record.Partition, key []byte, version int64) error {
	head, known, fromThisRound := h.get(hash)
	// The index has to confirm a mismatch, since two streams may have the same hash.
	if !known || head != version-1 && !fromThisRound {
		var err error
		if head, err = readHead(h.index, partition, key, version-1); err != nil {
			return fmt.Errorf("partition %d stream %q: %w", partition, key, err)
		}
	}
	if head != version-1 {
		return fmt.Errorf("partition %d stream %q: version %d, the replica is at %d", partition, key, version, head)
	}
	h.set(hash, version)
	return nil
}

func (h *Heads) hash(partition record.Partition, key []byte) uint64 {
	const odd = 0x9e3779b97f4a7c15 // spreads the partitions, which are small numbers
	return maphash.Bytes(h.seed, key) ^ uint64(partition)*odd
}

// get returns a stream's newest version, if it is remembered, and whether the present round set it: then the index does not
// have it yet.
func (h *Heads) get(hash uint64) (version int64, known, fromThisRound bool) {
	if slot := &h.slots[hash%headSlots]; slot.hash == hash && slot.round != 0 {
		return slot.version, true, slot.round == h.round
	}
	version, known = h.evicted[hash]
	return version, known, known
}

func (h *Heads) set(hash uint64, version int64) {
	slot := &h.slots[hash%headSlots]
	if slot.hash != hash && slot.round == h.round {
		h.evicted[slot.hash] = slot.version
	}
	*slot = headSlot{hash: hash, version: version, round: h.round}
}

// readHead returns a stream's newest version, -1 for none. A right guess saves a search.
func readHead(db *index.Index, partition record.Partition, key []byte, guess int64) (int64, error) {
	if guess >= -1 {
		if ok, err := db.IsNewestVersion(partition, key, guess); err != nil || ok {
			return guess, err
		}
	}
	head, _, err := db.StreamHead(partition, key)
	return head, err
}
