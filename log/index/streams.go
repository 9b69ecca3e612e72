package index

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// A Stream is the key of a stream and its newest version.
type Stream struct {
	Key     string
	Version int64
}

// Streams returns up to limit streams of a partition whose keys start with prefix, ordered by key
// length and then by key. Unless after is nil, it starts behind that key, which need not exist.
//
// It seeks at most twice per result and key length, and passes once over the memtables, whose size is
// bounded. Its time therefore does not grow with the number of streams or versions.
func (ix *Index) Streams(partition record.Partition, prefix string, after *string, limit int) ([]Stream, error) {
	start := partitionPrefix(kindVersion, partition)
	end := prefixEnd(start)
	if after != nil {
		start = prefixEnd(streamPrefix(partition, []byte(*after)))
	}
	// The memtables are read before Pebble, because they may be flushed in the meantime.
	recent := ix.memtablesOf(partition).streams(partition, start, end, []byte(prefix), limit)
	stored, err := ix.storedStreams(start, end, []byte(prefix), limit)
	if err != nil {
		return nil, err
	}
	return firstStreams(append(stored, recent...), limit), nil
}

// firstStreams sorts streams and returns the first limit of them, each with its newest version.
func firstStreams(streams []Stream, limit int) []Stream {
	slices.SortFunc(streams, func(a, b Stream) int { return cmp.Or(compareKeys(a.Key, b.Key), cmp.Compare(b.Version, a.Version)) })
	streams = slices.CompactFunc(streams, func(a, b Stream) bool { return a.Key == b.Key })
	return streams[:min(len(streams), limit)]
}

// compareKeys orders the keys of streams like their rows.
func compareKeys(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) }

// streams returns a superset of the first limit streams in the memtables whose rows lie between
// start and end and whose keys start with prefix.
func (s *shardMemtables) streams(partition record.Partition, start, end, prefix []byte, limit int) []Stream {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var found []Stream
	for _, l := range s.tables() {
		if l == nil {
			continue
		}
		for i := range l.streams.streams {
			stream := &l.streams.streams[i]
			row := l.streams.prefix(stream)
			key := row[streamKeyAt:]
			if !bytes.HasPrefix(key, prefix) || bytes.Compare(row, start) < 0 || bytes.Compare(row, end) >= 0 {
				continue
			}
			found = append(found, Stream{Key: string(key), Version: stream.newest()})
			if len(found) > 2*limit {
				if found = firstStreams(found, limit); len(found) == limit && limit > 0 {
					// No key behind the last of these can be among the first.
					end = prefixEnd(streamPrefix(partition, []byte(found[limit-1].Key)))
				}
			}
		}
	}
	return found
}

// storedStreams is Streams for the rows in Pebble between start and end.
func (ix *Index) storedStreams(start, end, prefix []byte, limit int) (found []Stream, err error) {
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
	if err != nil {
		return nil, fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for it.First(); len(found) < limit && it.Valid(); {
		row, err := parseVersionRow(it.Key(), it.Value())
		if err != nil {
			return nil, err
		}
		key := row.key()
		if !bytes.HasPrefix(key, prefix) {
			// Keys with the prefix are adjacent only among the keys of one length.
			length := max(len(key), len(prefix))
			if length == len(key) && bytes.Compare(key, prefix) > 0 {
				length++
			}
			it.SeekGE(append(order.AppendUint32(partitionPrefix(kindVersion, row.partition()), uint32(length)), prefix...))
			continue
		}
		stream := Stream{Key: string(key)}
		if stream.Version, err = passStream(it, bytes.Clone(row.prefix)); err != nil {
			return nil, err
		}
		found = append(found, stream)
	}
	return found, it.Error()
}

// passStream moves from a stream's first row to the row after its last, and returns its newest
// version. It steps through a short stream, because a seek has to position every level of the index.
func passStream(it *pebble.Iterator, prefix []byte) (version int64, _ error) {
	const maxSteps = 16
	for step := 0; it.Valid() && bytes.HasPrefix(it.Key(), prefix); step++ {
		if step == maxSteps && !it.SeekLT(prefixEnd(prefix)) {
			break
		}
		if len(it.Key()) != len(prefix)+8 {
			return 0, corrupt(it.Key(), nil)
		}
		version = int64(order.Uint64(it.Key()[len(prefix):])) // The newest version has its own row.
		it.Next()
	}
	return version, it.Error()
}
