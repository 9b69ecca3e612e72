package index

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// rowsBeforeBisection is how many rows of a stream a search steps through, since a step costs less than a seek.
const rowsBeforeBisection = 16

// A VersionQuery asks for the version of the event at an offset.
type VersionQuery struct {
	Key     []byte
	Offset  record.Offset
	Version *int64 // gets the answer
}

// FindVersions answers the queries whose events exist, and leaves the others alone. It overwrites the slice.
func (ix *Index) FindVersions(partition record.Partition, queries []VersionQuery) error {
	var prefix []byte
	memtables, stored := ix.memtablesOf(partition), queries[:0]
	for _, q := range queries { // The memtables come first, because they may be flushed in the meantime.
		prefix = appendStreamPrefix(prefix[:0], partition, q.Key)
		recent := memtables.stream(prefix)
		if version, ok := recent.find(q.Offset); ok {
			*q.Version = version
		} else {
			stored = append(stored, q)
		}
	}
	if len(stored) == 0 {
		return nil
	}
	return ix.findStoredVersions(partition, stored)
}

func (u *unflushedVersions) find(offset record.Offset) (int64, bool) {
	first := u.first
	for _, versions := range u.buffers {
		i, found := slices.BinarySearchFunc(versions, offset, func(v memtableVersion, offset record.Offset) int { return cmp.Compare(v.offset, offset) })
		if found {
			return first + int64(i), true
		}
		first += int64(len(versions))
	}
	return 0, false
}

// findStoredVersions sorts the queries, and passes through the partition's streams in Pebble once.
func (ix *Index) findStoredVersions(partition record.Partition, queries []VersionQuery) (err error) {
	slices.SortFunc(queries, func(a, b VersionQuery) int {
		return cmp.Or(cmp.Compare(len(a.Key), len(b.Key)), bytes.Compare(a.Key, b.Key), cmp.Compare(a.Offset, b.Offset))
	})
	all := partitionPrefix(kindVersion, partition)
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: all, UpperBound: prefixEnd(all)})
	if err != nil {
		return fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	s := versionSearch{it: it}
	for i := 0; i < len(queries) && s.err == nil; i++ {
		if i == 0 || !bytes.Equal(queries[i].Key, queries[i-1].Key) {
			s.prefix = appendStreamPrefix(s.prefix[:0], partition, queries[i].Key)
			s.load(it.SeekGE(s.prefix))
		}
		if version, ok := s.find(queries[i].Offset); ok {
			*queries[i].Version = version
		}
	}
	return s.err
}

// A versionSearch moves through the rows of one stream.
type versionSearch struct {
	it     *pebble.Iterator
	prefix []byte
	row    versionRow // where it is, if valid
	valid  bool
	err    error
}

// load takes the result of a move, and reports whether the search is still in its stream.
func (s *versionSearch) load(moved bool) bool {
	if s.valid = moved && bytes.HasPrefix(s.it.Key(), s.prefix); s.valid {
		s.row, s.err = parseVersionRow(s.it.Key(), s.it.Value())
		s.valid = s.err == nil
	}
	return s.valid
}

func (s *versionSearch) isBefore(offset record.Offset) bool {
	return s.valid && s.row.offset(s.row.newest()) < offset
}

// find returns the version at an offset that is not before the current row.
func (s *versionSearch) find(offset record.Offset) (int64, bool) {
	for step := 0; step < rowsBeforeBisection && s.isBefore(offset); step++ {
		s.load(s.it.Next())
	}
	if s.isBefore(offset) {
		s.bisect(offset)
	}
	if !s.valid {
		return 0, false
	}
	row := &s.row
	version := row.first + int64(sort.Search(int(row.newest()-row.first), func(i int) bool { return row.offset(row.first+int64(i)) >= offset }))
	return version, row.offset(version) == offset
}

// bisect moves to the row that has an offset, if there is one. Versions and offsets grow together.
func (s *versionSearch) bisect(offset record.Offset) {
	low := s.row.newest() + 1
	if !s.load(s.it.SeekLT(prefixEnd(s.prefix))) || s.isBefore(offset) {
		s.valid = false
		return
	}
	for high := s.row.newest(); s.valid && low <= high; {
		middle := low + (high-low)/2
		switch {
		case !s.load(s.it.SeekLT(order.AppendUint64(s.prefix, uint64(middle)+1))):
		case s.isBefore(offset):
			low = max(middle, s.row.newest()) + 1
		case s.row.offset(s.row.first) > offset:
			high = s.row.first - 1
		default:
			return
		}
	}
}
