package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// A cluster's history forks if its nodes start from older copies of their directories, or if a single
// node accepts a loss. It then writes other entries at the same indexes, which must not mix with those
// that a chain already has.

// continues reports whether the cluster's history leads through all that a chain has, whose newest point is p.
func (a *Archiver) continues(ctx context.Context, dir string, p *Point) (bool, error) {
	ends := slices.Clone(p.Shards)
	// A fork restarts all nodes, so a node that is older than the point can skip the long listings.
	if source := a.config.Source; !source.Clock.IsAgreed() || source.Now().Sub(p.Time) > a.uptime() {
		for shard := range ends {
			if err := extendToLastEntry(ctx, a.store, dir, record.Shard(shard), &ends[shard]); errors.Is(err, ErrDamaged) {
				return false, nil
			} else if err != nil {
				return false, err
			}
		}
	}
	return a.config.Source.hasEntries(ctx, ends)
}

// extendToLastEntry moves end to a shard's last entry in a chain. That is beyond the newest point if a
// node failed before it could add another.
func extendToLastEntry(ctx context.Context, store blob.Store, dir string, shard record.Shard, end *ShardPoint) error {
	objects, err := store.List(ctx, dir+shardDir(shard))
	var last span
	for _, object := range objects {
		if s, ok := parseSpan(object.Name); ok && s.last > last.last {
			last = s
		}
	}
	if err != nil || last.last <= end.Index {
		return err
	}
	body, _, err := download(ctx, store, dir, last.key(shard), nil)
	if err != nil {
		return err
	}
	entries, err := parseEntries(nil, body)
	if err != nil {
		return &damageError{dir + last.key(shard), "is malformed: " + err.Error()}
	}
	if len(entries) > 0 {
		e := entries[len(entries)-1]
		*end = ShardPoint{Index: e.Index, Fingerprint: fingerprint(log.EntryInfo{Term: e.Term, Kind: e.Kind}, e.Payload)}
	}
	return nil
}

// hasEntries reports whether each shard has reached an entry, and has no other one at its index.
func (s *Source) hasEntries(ctx context.Context, ends []ShardPoint) (bool, error) {
	cut, err := s.cut(ctx)
	if err != nil {
		return false, err
	}
	same := len(ends) <= len(cut.Indexes)
	for shard := 0; same && err == nil && shard < len(ends); shard++ {
		at := ends[shard]
		same = at.Index <= cut.Indexes[shard]
		err = s.Log.Shard(record.Shard(shard)).Scan(at.Index, at.Index, func(info log.EntryInfo, tail []byte) error {
			same = same && (at.Fingerprint == 0 || at.Fingerprint == fingerprint(info, tail))
			return nil
		})
	}
	if log.IsDamage(err) { // The entry cannot be compared.
		return false, nil
	}
	return same, err
}

// fingerprint covers an entry's term and its first command. In a data shard that is the stamp, which
// has the time and survives a purge.
func fingerprint(info log.EntryInfo, tail []byte) uint32 {
	sum := record.Castagnoli(0, binary.LittleEndian.AppendUint64(nil, uint64(info.Term)))
	if footer, err := record.ParseFooter(tail); err == nil && info.Kind == kindCommand {
		for command := range footer.Commands() {
			return record.Castagnoli(sum, command.Body)
		}
	}
	return sum
}
