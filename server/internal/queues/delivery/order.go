package delivery

import (
	"hash/maphash"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// With order per key, the unsettled records of a key form a chain, and only the first may be
// delivered. Two keys with the same hash share a chain, which costs parallelism but not order.

// allChained is State.unchained once the chains have all pending records.
const allChained = -1

// chain appends a single record to the chain of its key, if there is order per key.
func (st *State) chain(s *span, key []byte) {
	if st.chains != nil && key != nil {
		s.key = maphash.Bytes(st.seed, key) | 1
		st.chains[s.key] = append(st.chains[s.key], s)
	}
}

// unchain removes a settled record from its chain, and unblocks the next one.
func (st *State) unchain(s *span) {
	chain := st.chains[s.key]
	switch {
	case len(chain) == 0:
	case len(chain) == 1:
		delete(st.chains, s.key)
	case chain[0] != s:
		st.chains[s.key] = slices.DeleteFunc(chain, func(other *span) bool { return other == s })
	default:
		chain[0], st.chains[s.key] = nil, chain[1:]
		if next := chain[1]; next.phase == blocked {
			st.leave(next)
			st.schedule(next)
			st.wake = true
		}
	}
}

// dropChains ends the order per key.
func (st *State) dropChains() {
	if st.chains == nil {
		return
	}
	st.chains = nil
	for _, s := range st.spans {
		if s.key = 0; s.phase == blocked {
			st.leave(s)
			st.schedule(s)
		}
	}
}

// buildChains reads the keys of the pending records, if the queue needs them and has not read them
// yet. Rows have no keys, so that erasing a record leaves nothing of it behind. Nothing may be
// delivered unless it returns true. The next call resumes the work, because the cold records may
// never be in the cache all at once.
func (st *State) buildChains(log Log) (ok bool, err error) {
	if !st.options.KeyOrder || st.chains != nil && st.unchained == allChained {
		return true, nil
	}
	if st.chains == nil {
		st.chains, st.seed, st.unchained = map[uint64][]*span{}, maphash.MakeSeed(), 0
	}
	for st.search(st.unchained) < len(st.spans) {
		offset := max(st.unchained, st.spans[st.search(st.unchained)].first)
		stored, err := log.Read(offset)
		if err != nil || stored.Batch == nil && stored.First == offset {
			return false, err
		}
		if stored.First > offset {
			st.unchained = stored.First
			continue
		}
		if err := st.chainBatch(log, stored.Batch); err != nil {
			return false, err
		}
		st.unchained = stored.Batch.LastOffset() + 1
	}
	st.unchained = allChained
	return true, nil
}

// chainBatch adds the pending records of a batch to their chains.
func (st *State) chainBatch(log Log, batch record.Batch) error {
	for r, err := range log.Records(batch) {
		if err != nil {
			return err
		}
		offset := batch.Offset(&r)
		s := st.at(offset)
		if s == nil || s.key != 0 || r.Key == nil {
			continue
		}
		s = st.clip(s, offset, offset)
		if st.chain(s, r.Key); s.phase == ready || s.phase == delayed {
			st.leave(s)
			st.schedule(s)
		} else if s.phase == locked {
			st.putFirst(s)
		}
	}
	return nil
}

// putFirst moves a locked record from the end of its chain to the front, unless another is in flight
// there. A redriven record that waited for it under the previous leader has the lower offset.
func (st *State) putFirst(s *span) {
	chain := st.chains[s.key]
	first := chain[0]
	if first.phase == locked {
		return
	}
	copy(chain[1:], chain)
	chain[0] = s
	st.leave(first)
	st.schedule(first)
}
