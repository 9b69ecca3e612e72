package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
)

// The uploading node checks its chain in the background. A listing finds the objects that are missing or
// cut short, and a random sample finds wrong bytes in the course of time.
const (
	// Stores charge for requests and downloads, so a check of a long chain is followed by a longer pause.
	checkInterval    = 20 * time.Second
	pausePerObject   = 5 * time.Millisecond
	sampledObjects   = 32
	sampledPerSecond = 64 << 10 // bytes, on average
)

// A checkResult is what a check has found in a chain.
type checkResult struct {
	dir       string
	err       error
	staleHead bool // It is lost, or a late upload has replaced it with an older one.
	objects   int
	sampled   int64    // bytes
	lists     []string // a sample of the stored lists of slices
}

// checkCurrent takes the result of the last check, and starts the next one when it is due.
func (a *Archiver) checkCurrent(ctx context.Context) {
	c := a.current
	if r, done := a.check.poll(); done {
		a.check, a.nextCheck = nil, a.nextCheck.Add(time.Duration(r.objects)*pausePerObject)
		if r.sampled > 0 {
			a.nextSample = time.Now().Add(time.Duration(r.sampled/sampledPerSecond) * time.Second)
		}
		switch {
		case r.dir != c.dir:
		case errors.Is(r.err, ErrDamaged):
			a.store.failures.Add(1)
			a.config.Logger.Error("backup: the chain is damaged", "error", r.err)
			c.head.Damage, c.staleHead = r.err.Error(), true
		default:
			c.staleHead = c.staleHead || r.staleHead
		}
		a.update(func(s *status) {
			if s.checkProblem = ""; r.err != nil && !errors.Is(r.err, ErrDamaged) {
				s.checkProblem, a.nextCheck = "the backup cannot be checked: "+r.err.Error(), time.Time{}
			}
		})
	}
	if a.check != nil || c.head.Newest == nil || c.head.Damage != "" || time.Now().Before(a.nextCheck) {
		return
	}
	a.nextCheck = time.Now().Add(checkInterval)
	newest, withSample := c.head.Newest, !time.Now().Before(a.nextSample)
	a.check = startJob(ctx, &a.running, func(ctx context.Context) checkResult {
		r := checkResult{dir: c.dir}
		if r.err = r.check(ctx, a.store, newest, withSample); r.err == nil && newest.SliceBytes > 0 {
			r.err = r.checkCopies(ctx, a.store, a.config.Source, newest, withSample)
		}
		return r
	})
}

// check looks at the chain's newest point, which is this node's own unless another node has added one.
func (r *checkResult) check(ctx context.Context, store blob.Store, own *Point, withSample bool) error {
	stored := head{Newest: &Point{}}
	if err := downloadJSON(ctx, store, r.dir, headKey, &stored); err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	r.staleHead = stored.Newest.Time.Before(own.Time)
	objects, err := listObjects(ctx, store, r.dir)
	if err != nil {
		return err
	}
	key, keys := max(pointKey(own.Time), pointKey(stored.Newest.Time)), objects.keys()
	for _, other := range keys {
		if strings.HasPrefix(other, pointsDir) {
			key = max(key, other)
		}
	}
	r.objects = len(keys)
	var newest Point
	if err := downloadJSON(ctx, store, r.dir, key, &newest); err != nil {
		return err
	}
	if err := cmp.Or(objects.checkPoint(r.dir, own), objects.checkPoint(r.dir, &newest)); err != nil || !withSample {
		return err
	}
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	r.lists = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasSuffix(key, storedSuffix) })
	r.lists = r.lists[:min(len(r.lists), sampledObjects)]
	var buffer []byte
	for i := 0; err == nil && i < min(len(keys), sampledObjects) && r.sampled < objectBytes; i++ {
		_, buffer, err = download(ctx, store, r.dir, keys[i], buffer)
		r.sampled += int64(len(buffer))
	}
	return err
}

// keys returns the keys of a chain's objects except its head. Their names begin with a digit, unlike the
// hidden files that a directory has while objects are written.
func (l listing) keys() (keys []string) {
	for dir, entries := range l {
		for _, e := range entries {
			if dir != "" && e.Name >= "0" && e.Name[0] <= '9' && !strings.HasSuffix(e.Name, "/") {
				keys = append(keys, dir+e.Name)
			}
		}
	}
	return keys
}

// checkPoint returns ErrDamaged if an object that a point needs is missing or too short.
func (l listing) checkPoint(chain string, p *Point) error {
	var bytes int64
	for shard, at := range p.Shards {
		if missing := l.missing(chain, record.Shard(shard), at); len(missing) > 0 {
			return missing[0]
		}
		for _, e := range l[shardDir(record.Shard(shard))] {
			bytes += max(0, e.Bytes-checksumBytes)
		}
	}
	if stored := len(l[erasuresDir]); stored < p.ErasureObjects {
		return missingErasures(chain, stored, p.ErasureObjects)
	}
	if bytes < p.Bytes {
		return &damageError{chain + "shard-*", fmt.Sprintf("is missing or cut short: there are %d of %d bytes", bytes, p.Bytes)}
	}
	return nil
}

// missing names the objects that a shard's part of a point lacks.
func (l listing) missing(chain string, shard record.Shard, at ShardPoint) (damage []error) {
	dir := shardDir(shard)
	if _, err := cover(chain, shard, l[dir], at); err != nil {
		damage = append(damage, err)
	}
	for part := range at.State.Parts {
		key := at.State.partKey(shard, part)
		if _, found := slices.BinarySearchFunc(l[dir], key[len(dir):], func(e blob.Entry, name string) int { return cmp.Compare(e.Name, name) }); !found {
			damage = append(damage, &damageError{chain + key, "is missing"})
		}
	}
	return damage
}
