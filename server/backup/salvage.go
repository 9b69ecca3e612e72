package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// salvagedEntries bounds the entries whose runs salvage keeps in memory.
const salvagedEntries = 16 << 10

// salvage adds the next entries, through last, from a part of the log that has damage. It reads only what
// the index points to, so damaged records stop the backup only for as long as clients could ask for them.
func (w *spanWriter) salvage(last record.Index) error {
	source, group := w.chain.source, w.chain.source.Replication.Group(w.shard)
	imports, wasInstalling := source.Log.Shard(w.shard).Imports(), group.IsInstalling()
	entries := map[record.Index][]index.Run{}
	starts, err := eachLiveRun(source.Index, w.shard, func(run *index.Run) {
		if run.Index > w.progress.Index && run.Index <= last {
			entries[run.Index] = append(entries[run.Index], *run)
		}
	})
	applied, appliedErr := source.Index.Applied(w.shard)
	if err := cmp.Or(err, appliedErr, group.Snapshot()); err != nil {
		return err
	}
	// Live runs look dead while a snapshot is installed. What is left out must be dead in the newest snapshot.
	installed := wasInstalling || group.IsInstalling() || source.Log.Shard(w.shard).Imports().Backfills != imports.Backfills
	if installed || applied == 0 || group.SnapshotIndex() < applied {
		return fmt.Errorf("the log is damaged, and the node is catching up: %w", replication.ErrNotReady)
	}
	var payload []byte
	for _, entry := range slices.Sorted(maps.Keys(entries)) {
		info := log.EntryInfo{Index: entry, Kind: kindCommand}
		if payload, info.Term, err = source.readLive(payload[:0], w.shard, entries[entry], starts); err != nil {
			return err
		}
		if err := w.makeRoom(len(payload)); err != nil {
			return err
		}
		w.sparse, w.progress.erasuresListed = true, false
		w.append(info, payload)
	}
	w.skipTo(last + 1)
	return nil
}

// readLive reads the live runs of one entry, and returns them as an entry with its term.
func (s *Source) readLive(buffer []byte, shard record.Shard, runs []index.Run, starts logStarts) ([]byte, record.Term, error) {
	stored, at := s.Log.Shard(shard), runs[0]
	tail, held, err := stored.ReadTail(at.Index, at.Position)
	if err != nil {
		return nil, 0, s.explainDamage(at.Partition, at.Last+1, err)
	}
	defer held.Release()
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return nil, 0, err
	}
	live := map[record.Partition]bool{}
	for _, run := range runs {
		live[run.Partition] = true
	}
	payload, err := starts.appendLive(buffer, footer, live, func(dst []byte, row record.BatchInfo) ([]byte, error) {
		batch, f, err := stored.Read(at.Index, at.Position, row.Position, row.Bytes)
		if err != nil {
			return nil, s.explainDamage(row.Partition, row.NextOffset(), err)
		}
		defer f.Release()
		return append(dst, batch...), nil
	})
	return payload, footer.Term, err
}

func (s *Source) explainDamage(partition record.Partition, before record.Offset, err error) error {
	topic, number := s.View().Partition(partition)
	if topic == nil || !log.IsDamage(err) {
		return err
	}
	cause, _, _ := strings.Cut(err.Error(), "\n") // The other lines say why the repair has failed.
	next := "put the file back, or " + giveUpRecords(topic, int(number), before)
	for _, p := range s.Replication.Peers() {
		if !p.Connected {
			next = fmt.Sprintf("start node %d, which may have an intact copy", p.Node)
		}
	}
	return fmt.Errorf("topic %s has damaged records in partition %d before offset %d (%s); %s", topic.Name, number, before, cause, next)
}

// giveUpRecords returns how an operator deletes the records before an offset. Not every topic can be trimmed.
func giveUpRecords(topic *meta.Topic, number int, before record.Offset) string {
	trim := fmt.Sprintf("'stela topic trim %s --partition %d --before %d'", topic.Name, number, before)
	switch options := &topic.Options; {
	case meta.IsInternal(topic.Name):
		return fmt.Sprintf("let them expire by lowering retention.ms with 'stela topic alter %s'", topic.Name)
	case options.EventStore:
		return fmt.Sprintf("save the readable streams with 'stela stream read -o json' and delete the whole event store with 'stela topic delete %s'", topic.Name)
	case options.Compact && !options.Delete:
		trim = fmt.Sprintf("'stela topic alter %s -c cleanup.policy=compact,delete -c retention.ms=-1' and %s", topic.Name, trim)
	}
	return "delete all records before that offset with " + trim
}
