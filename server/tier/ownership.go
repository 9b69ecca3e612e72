package tier

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/stela-db/stela/log/record"
)

var (
	errDoubted  = errors.New("this node has not confirmed that its --tier is the cluster's")
	errUnmarked = errors.New("the leader is making sure that the other nodes have the same --tier")
	errWatching = errors.New("the leader is making sure that no copy of this cluster uses the tier")
	errShared   = errors.New("a copy or a lost state of this cluster has used the tier, so nothing is deleted there; " +
		"once only this cluster needs the tier, run 'stela tier adopt'")
)

// An ownership decides what a node may do in its location, from what the node has seen there. It does
// no I/O. Each right includes those before it:
//
//   - checkTrusted: to add objects, the node must have found that the location is the cluster's.
//   - checkMarked: to rely on a listing, a leader must know that most nodes have recently seen its mark.
//   - checkUnshared: to replace a slice, the leader must have found no foreign mark.
//   - checkAlone: to delete, it must have found none for so long that a running copy would have left one.
type ownership struct {
	interval time.Duration // between two marks

	mu      sync.Mutex // guards the fields below
	trusted bool       // The last check of the location has succeeded.
	watches map[record.Shard]watch
	// sharedAt is the cluster's time at which each shard last had a foreign mark.
	sharedAt map[record.Shard]time.Time
}

// A watch is a series of listings of a shard's marks by one leader, without a long gap.
type watch struct {
	generation  uint64
	first, last time.Time
	shared      bool // The last listing had a foreign mark. Otherwise none of them had one.
}

func newOwnership(interval time.Duration) *ownership {
	return &ownership{interval: interval, watches: map[record.Shard]watch{}, sharedAt: map[record.Shard]time.Time{}}
}

func (o *ownership) setTrusted(trusted bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trusted = trusted
}

// noteForeignMark takes effect at once, even if the leader then fails to store its own mark.
func (o *ownership) noteForeignMark(shard record.Shard, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w := o.watches[shard]
	w.shared = true
	o.watches[shard], o.sharedAt[shard] = w, now
}

// noteListing records a listing after which most nodes have seen the leader's new mark.
func (o *ownership) noteListing(shard record.Shard, generation uint64, at time.Time, shared bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w := o.watches[shard]
	if w.shared || !o.isCurrent(w, generation) {
		w = watch{generation: generation, first: at}
	}
	w.last, w.shared = at, shared
	o.watches[shard] = w
}

// isCurrent is false after the location was out of reach, because a copy could not leave its mark either.
func (o *ownership) isCurrent(w watch, generation uint64) bool {
	return w.generation == generation && time.Since(w.last) <= 2*o.interval+requestTimeout
}

func (o *ownership) lastShared(shard record.Shard) time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.sharedAt[shard]
}

func (o *ownership) watchOf(shard record.Shard) watch {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.watches[shard]
}

func (o *ownership) checkTrusted() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return unless(o.trusted, errDoubted)
}

func (o *ownership) checkMarked(shard record.Shard, generation uint64) error {
	return cmp.Or(o.checkTrusted(), unless(o.isCurrent(o.watchOf(shard), generation), errUnmarked))
}

func (o *ownership) checkUnshared(shard record.Shard, generation uint64) error {
	return cmp.Or(o.checkMarked(shard, generation), unless(!o.watchOf(shard).shared, errShared))
}

func (o *ownership) checkAlone(shard record.Shard, generation uint64) error {
	if err := o.checkUnshared(shard, generation); err != nil {
		return err
	}
	w := o.watchOf(shard) // It is read last, so that a watch that has just begun again counts as short.
	return unless(w.last.Sub(w.first) >= 2*o.interval, errWatching)
}

func unless(ok bool, err error) error {
	if ok {
		return nil
	}
	return err
}
