package index

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// StreamHead returns the newest version of a stream, or -1 if the stream is empty.
func (ix *Index) StreamHead(partition record.Partition, key []byte) (int64, StreamVersion, error) {
	versions, err := ix.Versions(partition, key, -1, 1, true)
	if err != nil || len(versions) == 0 {
		return -1, StreamVersion{}, err
	}
	return versions[0].Version, versions[0], nil
}

// IsNewestVersion reports whether version is the newest of a stream; -1 means that the stream is empty.
// Versions are dense and the newest has a row of its own, so two point lookups suffice, which is much
// cheaper than StreamHead.
func (ix *Index) IsNewestVersion(partition record.Partition, key []byte, version int64) (bool, error) {
	prefix := streamPrefix(partition, key)
	if recent := ix.memtablesOf(partition).stream(prefix); recent.first >= 0 {
		return version == recent.end()-1, nil
	}
	if !ix.mayBeStored(prefix) {
		return version == -1, nil
	}
	if version >= 0 {
		if n, err := ix.versionsInRow(prefix, version); err != nil || n != 1 {
			return false, err
		}
	}
	n, err := ix.versionsInRow(prefix, version+1)
	return err == nil && n == 0, err
}

// versionsInRow returns the number of versions in the row of Pebble that starts with a version.
func (ix *Index) versionsInRow(prefix []byte, first int64) (int, error) {
	value, closer, err := ix.db.Get(order.AppendUint64(prefix, uint64(first)))
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read index: %w", err)
	}
	return len(value) / versionBytes, closer.Close()
}

// Versions returns up to limit versions of a stream, starting with from, in ascending or descending
// order. A descending scan from -1 starts with the newest version.
func (ix *Index) Versions(partition record.Partition, key []byte, from int64, limit int, backward bool) (versions []StreamVersion, err error) {
	prefix := streamPrefix(partition, key)
	recent := ix.memtablesOf(partition).stream(prefix) // read before Pebble: they may be flushed in the meantime
	first := recent.first
	if backward {
		if first >= 0 && (from < 0 || from >= recent.end()) {
			from = recent.end() - 1
		}
		for ; first >= 0 && from >= first && len(versions) < limit; from-- {
			versions = append(versions, recent.at(partition, key, from))
		}
		if first == 0 || len(versions) == limit {
			return versions, nil
		}
		return ix.storedVersions(prefix, from, limit, true, versions)
	}
	from = max(from, 0)
	if first < 0 || from < first {
		if versions, err = ix.storedVersions(prefix, from, limit, false, versions); err != nil {
			return nil, err
		}
		for n := len(versions); first >= 0 && n > 0 && versions[n-1].Version >= first; n = len(versions) {
			versions = versions[:n-1]
		}
		from = max(from, first)
	}
	for ; first >= 0 && from < recent.end() && len(versions) < limit; from++ {
		versions = append(versions, recent.at(partition, key, from))
	}
	return versions, nil
}

// VersionsWithIDs returns those versions of a stream from last down to first that have one of some EventIDs. It looks
// at every version in between, but copies only those that it returns.
func (ix *Index) VersionsWithIDs(partition record.Partition, key []byte, first, last int64, ids map[[16]byte]bool) (versions []StreamVersion, err error) {
	var ends [256]bool // The ids are hashes, so one byte rules out most versions without a lookup in the map.
	for id := range ids {
		ends[id[15]] = true
	}
	prefix := streamPrefix(partition, key)
	recent := ix.memtablesOf(partition).stream(prefix) // read before Pebble: they may be flushed in the meantime
	if recent.first >= 0 {
		for last = min(last, recent.end()-1); last >= max(first, recent.first); last-- {
			if id := recent.version(last).id; ends[id[15]] && ids[id] {
				versions = append(versions, recent.at(partition, key, last))
			}
		}
	}
	if last < max(first, 0) || !ix.mayBeStored(prefix) {
		return versions, nil
	}
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := seekVersion(it, prefix, last, true); ok; ok = last >= first && it.Prev() {
		row, err := parseVersionRow(it.Key(), it.Value())
		if err != nil {
			return nil, err
		}
		for last = min(last, row.newest()); last >= max(first, row.first); last-- {
			if id := row.id(last); ends[id[15]] && ids[id] {
				versions = append(versions, row.at(last))
			}
		}
	}
	return versions, it.Error()
}

// unflushedVersions are the versions of a stream in the memtables.
type unflushedVersions struct {
	first   int64                // -1 if there are none
	buffers [2][]memtableVersion // oldest first
}

func (u *unflushedVersions) end() int64 { return u.first + int64(len(u.buffers[0])+len(u.buffers[1])) }

func (u *unflushedVersions) version(version int64) *memtableVersion {
	versions, i := u.buffers[0], version-u.first
	if i >= int64(len(versions)) {
		versions, i = u.buffers[1], i-int64(len(versions))
	}
	return &versions[i]
}

func (u *unflushedVersions) at(partition record.Partition, key []byte, version int64) StreamVersion {
	v := u.version(version)
	return StreamVersion{Partition: partition, Key: slices.Clone(key), Version: version, Offset: v.offset, EventID: v.id}
}

// storedVersions is Versions for what is in Pebble. It appends to versions up to a total length of
// limit.
func (ix *Index) storedVersions(prefix []byte, from int64, limit int, backward bool, versions []StreamVersion) (_ []StreamVersion, err error) {
	if !ix.mayBeStored(prefix) {
		return versions, nil
	}
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	step := it.Next
	if backward {
		step = it.Prev
	}
	for ok := seekVersion(it, prefix, from, backward); ok; ok = len(versions) < limit && step() {
		row, err := parseVersionRow(it.Key(), it.Value())
		if err != nil {
			return nil, err
		}
		version, direction := max(from, row.first), int64(1)
		if backward {
			version, direction = row.newest(), -1
			if from >= 0 {
				version = min(version, from)
			}
		}
		for ; row.first <= version && version <= row.newest() && len(versions) < limit; version += direction {
			versions = append(versions, row.at(version))
		}
	}
	return versions, it.Error()
}

// seekVersion moves to the first row that a scan from a version has to look at.
func seekVersion(it *pebble.Iterator, prefix []byte, from int64, backward bool) bool {
	switch {
	case backward && from < 0:
		return it.Last()
	case !backward && from == 0:
		return it.First()
	}
	return it.SeekLT(order.AppendUint64(prefix, uint64(from)+1)) || !backward && it.Error() == nil && it.First()
}
