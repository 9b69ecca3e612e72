package snapshots

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// parallelSlices is how many slices' commands are downloaded at the same time.
const parallelSlices = 8

// slices rebuilds the cold runs, and the versions and tags of their events. It comes before the entries,
// which hold the later offsets.
func (r *restorer) slices() error {
	var group []layout.Slice
	err := layout.EachSlice(r.Index, r.ID, []byte{kinds.RowSlice}, func(s *layout.Slice) error {
		p, err := r.partition(s.Partition)
		if err != nil {
			return err
		}
		p.next, p.latest = s.Last+1, max(p.latest, s.MaxTimestamp)
		if r.batch.PutRun(r.ID, s.Run()); s.HasEvents {
			group = append(group, *s)
		}
		if len(group) == parallelSlices {
			err, group = r.coldEvents(group), nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.coldEvents(group)
}

func (r *restorer) coldEvents(group []layout.Slice) error {
	var downloads errgroup.Group
	footers := make([]record.Footer, len(group))
	for i := range group {
		downloads.Go(func() (err error) {
			footers[i], err = r.Commands(&group[i])
			return err
		})
	}
	if err := downloads.Wait(); err != nil {
		return err
	}
	for _, footer := range footers {
		if err := errors.Join(r.events(footer), r.commit()); err != nil {
			return err
		}
	}
	return nil
}

// EachSliceIn visits the slices in a snapshot of a shard.
func EachSliceIn(shard record.Shard, state io.Reader, visit func(*layout.Slice)) error {
	if _, err := io.ReadFull(state, make([]byte, 1)); err != nil { // the format
		return err
	}
	return index.ScanExport(shard, state, func(key, value []byte) error {
		if !bytes.HasPrefix(key, []byte{kinds.RowSlice}) {
			return nil
		}
		s, err := layout.ParseSlice(value)
		if err == nil {
			visit(&s)
		}
		return err
	})
}

// mayBeInGap reports whether an entry's command describes cold events of a partition that has lost some.
// Only the slices know which of those still exist.
func (r *restorer) mayBeInGap(footer record.Footer, command record.Command) bool {
	partition, ofEvents := streams.PartitionOf(command)
	p := r.partitions[partition]
	for i := 0; ofEvents && p != nil && p.row.HasGaps && i < footer.BatchCount(); i++ {
		if row := footer.Batch(i); row.Partition == partition {
			return row.BaseOffset < p.row.ColdEnd
		}
	}
	return false
}
