package simtest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// replica describes the entries of one shard in a machine's log.
type replica struct {
	node    int32
	hashes  map[record.Index][sha256.Size]byte
	damaged []record.Index
	last    record.Index // of its entries or its newest snapshot, which may have replaced them all
}

func (r *replica) String() string {
	return fmt.Sprintf("node %d has %d entries up to %d;", r.node, len(r.hashes), r.last)
}

// Batch implements log.RepairSource. The log then asks for the whole entry.
func (r *replica) Batch(context.Context, record.Shard, *record.BatchInfo) ([]byte, error) {
	return nil, log.ErrNotFound
}

// Entry implements log.RepairSource. It notes the damage and repairs nothing.
func (r *replica) Entry(_ context.Context, _ record.Shard, i record.Index) (log.Entry, error) {
	r.damaged = append(r.damaged, i)
	return log.Entry{}, log.ErrNotFound
}

// changeMetadata gives the metadata's replicas an entry to compare, since snapshots may have replaced all others.
func (w *Workload) changeMetadata(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	defer time.Sleep(time.Second) // The followers store it meanwhile.
	return w.withKafka(func(c *kgo.Client) error {
		return retry(ctx, func() error {
			altered, err := kadm.NewClient(c).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("2000000")}}, workTopic)
			if err != nil {
				return err
			}
			return altered[0].Err
		})
	})
}

// CompareReplicas compares the logs of all machines, which must not be running, and returns the differences. It also
// counts the damaged entries that only one node retains: the logs do not tell whether those are dead.
func (c *Cluster) CompareReplicas() (differences []string, lastCopies int, err error) {
	for shard := range record.Shard(c.shards + c.addedShards + 1) {
		var replicas []*replica
		for _, m := range c.machines {
			r, err := readReplica(m, shard)
			if err != nil {
				return nil, 0, fmt.Errorf("read the log of node %d: %w", m.id, err)
			}
			replicas = append(replicas, r)
		}
		different, compared := differentEntries(replicas)
		if len(replicas) > 1 && compared == 0 {
			return nil, 0, fmt.Errorf("shard %d: no entry could be compared: %v", shard, replicas)
		}
		unrepaired, last := unrepairedEntries(replicas)
		lastCopies += last
		for _, difference := range append(different, unrepaired...) {
			differences = append(differences, fmt.Sprintf("shard %d %s", shard, difference))
		}
	}
	return differences[:min(len(differences), maxViolations)], lastCopies, nil
}

// differentEntries compares the retained entries of each two replicas, up to the lowest of the last indexes.
func differentEntries(replicas []*replica) (differences []string, compared int) {
	last := replicas[0].last
	for _, r := range replicas {
		last = min(last, r.last)
	}
	for index := record.Index(1); index <= last; index++ {
		var first *replica // that retains the entry
		for _, r := range replicas {
			hash, retained := r.hashes[index]
			switch {
			case !retained:
			case first == nil:
				first = r
			default:
				compared++
				if hash != first.hashes[index] {
					differences = append(differences, fmt.Sprintf("entry %d differs between node %d and node %d", index, first.node, r.node))
				}
			}
		}
	}
	return differences, compared
}

// unrepairedEntries describes the damage that is left, except in entries that all other nodes have removed, which it counts.
// Segments end at different entries on each node, so one may retain a dead entry that nothing can repair.
func unrepairedEntries(replicas []*replica) (unrepaired []string, lastCopies int) {
	for _, r := range replicas {
		for _, index := range r.damaged {
			elsewhere := slices.ContainsFunc(replicas, func(other *replica) bool {
				_, intact := other.hashes[index]
				return other != r && (intact || slices.Contains(other.damaged, index))
			})
			if elsewhere || len(replicas) == 1 {
				unrepaired = append(unrepaired, fmt.Sprintf("entry %d is still damaged on node %d", index, r.node))
			} else {
				lastCopies++
			}
		}
	}
	return unrepaired, lastCopies
}

// readReplica hashes the term, kind and payload of all final entries that a log retains. The last entries may
// not be committed; they are compared only if all nodes have them.
func readReplica(m *machine, shard record.Shard) (r *replica, err error) {
	fs := m.disk.StartProcess()
	identity, err := replication.OpenIdentity(fs, dataFolder, m.id)
	if err != nil {
		return nil, err
	}
	eventLog, err := log.Open(log.Config{FS: fs, Dir: fs.PathJoin(dataFolder, "log"), Incarnation: identity.Incarnation, SegmentBytes: simSegment, TailBytes: simTail, Pool: frame.NewPool(simSegment)})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, eventLog.Close()) }()
	r = &replica{node: m.id, hashes: map[record.Index][sha256.Size]byte{}}
	if r.last, err = snapshotIndex(fs, shard); err != nil {
		return nil, err
	}
	eventLog.SetRepairSource(r)
	s := eventLog.Shard(shard)
	return r, s.Scan(0, math.MaxInt64, func(info log.EntryInfo, _ []byte) error {
		payload, f, err := s.PinInfo(info)
		if log.IsDamage(err) && errors.Is(err, log.ErrNotFound) { // noted by Entry
			return nil
		}
		if err != nil {
			return err
		}
		defer f.Release()
		if r.last = max(r.last, info.Index); record.IsPurged(payload) { // Each node purges at its own time.
			return nil
		}
		hash := sha256.New()
		_, _ = fmt.Fprint(hash, info.Term, info.Kind)
		_, _ = hash.Write(payload)
		r.hashes[info.Index] = [sha256.Size]byte(hash.Sum(nil))
		return nil
	})
}

// snapshotIndex returns the last entry that a shard's snapshots cover, 0 if there is none.
func snapshotIndex(fs log.FS, shard record.Shard) (newest record.Index, err error) {
	names, err := fs.List(fs.PathJoin(dataFolder, "raft", fmt.Sprintf("shard-%03d", shard), "snapshots"))
	for _, name := range names {
		var index, term uint64
		if _, err := fmt.Sscanf(name, "%x-%x", &index, &term); err == nil && strings.HasSuffix(name, ".snapshot") {
			newest = max(newest, record.Index(index))
		}
	}
	return newest, err
}
