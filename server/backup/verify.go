package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/tier"
)

// A Verification is the result of Verify.
type Verification struct {
	Chains, Points, Objects int
	Bytes                   int64
	Problems                []string // Each names a damaged or missing object.

	copies map[string]tier.Object // those that the chains need, by their full keys
}

// RepairCopies replaces the missing and damaged copies of the slices that a tier still has, and removes
// them from the problems. It returns their number.
func (v *Verification) RepairCopies(ctx context.Context, store, from blob.Store) (int, error) {
	var left []string
	var object []byte
	source, repaired := &Source{Tier: from}, map[string]bool{}
	for _, problem := range v.Problems {
		key, _, _ := strings.Cut(strings.TrimPrefix(problem, "object "), " ") // see damageError
		if o, isCopy := v.copies[key]; isCopy && !repaired[key] {
			var err error
			if object, err = source.makeCopy(ctx, &o, object, neededPatience); tier.IsLost(err) {
				left = append(left, problem+", and the tier has no intact "+o.Key())
				continue
			}
			if err == nil {
				err = store.Put(ctx, key, object)
			}
			if err != nil {
				return 0, err
			}
			repaired[key] = true
		} else if !isCopy {
			left = append(left, problem)
		}
	}
	v.Problems = left
	return len(repaired), nil
}

// Verify reads all objects of all chains, checks their checksums and those of their batches, and checks
// that every point has the objects that it needs. It changes nothing, and may run during a backup.
func Verify(ctx context.Context, store blob.Store, progress func(done, total int64)) (*Verification, error) {
	return VerifyChain(ctx, store, "", progress)
}

// VerifyChain is like Verify, but reads only the chain with a name, unless that is "". It reads the shared copies
// of slices if the chain needs any.
func VerifyChain(ctx context.Context, store blob.Store, name string, progress func(done, total int64)) (*Verification, error) {
	dirs, err := listChains(ctx, store)
	if err != nil {
		return nil, err
	}
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return name != "" && dir != name+"/" })
	v := &verifier{ctx: ctx, store: store, progress: progress}
	v.copies = map[string]tier.Object{}
	listings := make([]listing, len(dirs))
	for i, dir := range dirs {
		if listings[i], err = listObjects(ctx, store, dir); err != nil {
			return nil, err
		}
		for _, entries := range listings[i] {
			for _, e := range entries {
				v.total += e.Bytes
			}
		}
	}
	if name == "" && !slices.Contains(dirs, "") { // Otherwise the caller means one chain.
		if err := v.verifyShared(); err != nil {
			return nil, err
		}
	}
	for i, dir := range dirs {
		if err := v.verifyChain(dir, listings[i]); err != nil {
			return nil, err
		}
	}
	return &v.Verification, nil
}

// A listing has the objects of a chain by their directories within it.
type listing map[string][]blob.Entry

// listObjects lists the points first, since the objects that they need are older.
func listObjects(ctx context.Context, store blob.Store, chain string) (listing, error) {
	points, err := store.List(ctx, chain+pointsDir)
	if err != nil {
		return nil, err
	}
	top, err := store.List(ctx, chain)
	all := listing{pointsDir: points}
	for _, e := range top {
		switch {
		case err != nil || e.Name == pointsDir:
		case strings.HasSuffix(e.Name, "/"):
			all[e.Name], err = store.List(ctx, chain+e.Name)
		default:
			all[""] = append(all[""], e)
		}
	}
	return all, err
}

type verifier struct {
	Verification
	ctx      context.Context
	store    blob.Store
	progress func(done, total int64)
	total    int64
	shared   copySizes // nil until they have been read

	// These fields describe the points of the present chain.
	needs     map[shardState]ShardPoint // the last point that builds on each state
	erasures  int
	entries   []log.Entry
	listed    []tier.Object // in its stored lists
	ownSlices bool
}

type shardState struct {
	shard record.Shard
	state State
}

// verifyShared reads the shared copies of slices. It must follow the listings of the chains that name them.
func (v *verifier) verifyShared() (err error) {
	if v.shared, err = listCopies(v.ctx, v.store, ""); err != nil {
		return err
	}
	var entries []blob.Entry
	for key, bytes := range v.shared {
		entries, v.total = append(entries, blob.Entry{Name: key[len(slicesDir):], Bytes: bytes}), v.total+bytes
	}
	return v.verifyObjects("", listing{slicesDir: entries})
}

// verifyListed checks that the copies exist that a chain with points names as stored.
func (v *verifier) verifyListed(chain string) (err error) {
	dir, copies := "", v.shared
	switch {
	case len(v.needs) == 0 || len(v.listed) == 0:
		return nil
	case v.ownSlices:
		dir = chain
		copies, err = listCopies(v.ctx, v.store, dir)
	case chain == "":
		return errors.New("the chain shares its slices with others; keep it under its own name, with slices/ beside it")
	case copies == nil:
		err = v.verifyShared()
		copies = v.shared
	}
	for i := range v.listed {
		o := &v.listed[i]
		if v.copies[dir+copyKey(o.Key())] = *o; !copies.has(o) {
			v.Problems = append(v.Problems, missingCopy(dir, o.Key()).Error())
		}
	}
	return err
}

func (v *verifier) verifyObjects(chain string, objects listing) error {
	var keys []string
	var sizes []int64
	for _, dir := range slices.Sorted(maps.Keys(objects)) {
		for _, e := range objects[dir] {
			// A directory has hidden files while objects are written.
			if !strings.HasPrefix(e.Name, ".") && !strings.HasSuffix(e.Name, "/") {
				keys, sizes = append(keys, dir+e.Name), append(sizes, e.Bytes)
			}
		}
	}
	return downloadAll(v.ctx, v.store, chain, keys, func(i int, body []byte, err error) error {
		if err == nil {
			err = v.verifyObject(chain, keys[i], body)
		}
		v.Objects++
		v.Bytes += sizes[i]
		v.progress(v.Bytes, v.total)
		return v.note(err)
	})
}

func (v *verifier) verifyChain(chain string, objects listing) error {
	v.Chains++
	v.needs, v.erasures, v.listed = map[shardState]ShardPoint{}, 0, nil
	if err := v.verifyObjects(chain, objects); err != nil {
		return err
	}
	if err := cmp.Or(v.verifyListed(chain), v.verifyHead(chain, len(objects[pointsDir]) > 0)); err != nil {
		return err
	}
	for need, at := range v.needs {
		for _, damage := range objects.missing(chain, need.shard, at) {
			v.Problems = append(v.Problems, damage.Error())
		}
	}
	if stored := len(objects[erasuresDir]); stored < v.erasures {
		_ = v.note(missingErasures(chain, stored, v.erasures))
	}
	slices.Sort(v.Problems)
	v.Problems = slices.Compact(v.Problems)
	return nil
}

// verifyHead checks that the points that the head names exist. It may be newer than the listing.
func (v *verifier) verifyHead(chain string, hasPoints bool) error {
	var h head
	err := downloadJSON(v.ctx, v.store, chain, headKey, &h)
	if errors.Is(err, ErrDamaged) && !hasPoints {
		return nil
	}
	if err != nil || h.Newest == nil {
		return v.note(err)
	}
	for _, at := range []time.Time{h.First, h.Newest.Time} {
		if err := v.note(downloadJSON(v.ctx, v.store, chain, pointKey(at), &Point{})); err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) verifyObject(chain, key string, body []byte) (err error) {
	if _, isSpan := parseSpan(path.Base(key)); isSpan {
		if v.entries, err = parseEntries(v.entries[:0], body); err != nil {
			return &damageError{chain + key, "is malformed: " + err.Error()}
		}
	}
	if strings.HasSuffix(key, storedSuffix) {
		listed, err := parseList(chain+key, body)
		v.listed = append(v.listed, listed...)
		return err
	}
	if !strings.HasPrefix(key, pointsDir) {
		return nil
	}
	var p Point
	if err := parseJSON(chain+key, body, &p); err != nil {
		return err
	}
	v.Points++
	v.erasures, v.ownSlices = max(v.erasures, p.ErasureObjects), p.OwnSlices
	for shard, at := range p.Shards {
		if need := (shardState{record.Shard(shard), at.State}); at.Index >= v.needs[need].Index {
			v.needs[need] = at
		}
	}
	return nil
}

// note records damage as a problem, and returns all other errors.
func (v *verifier) note(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	v.Problems = append(v.Problems, err.Error())
	return nil
}
