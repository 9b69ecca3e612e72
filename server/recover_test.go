package server

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/crashdisk"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// produce writes one record and returns its offset.
func produce(t *testing.T, s *Server, topic, value string) record.Offset {
	t.Helper()
	return produceRecord(t, s, topic, nil, []byte(value))
}

// produceKeyed is produce for a record with a key. Without a value, it deletes the key.
func produceKeyed(t *testing.T, s *Server, topic, key, value string) record.Offset {
	t.Helper()
	if value == "" {
		return produceRecord(t, s, topic, []byte(key), nil)
	}
	return produceRecord(t, s, topic, []byte(key), []byte(value))
}

func produceRecord(t *testing.T, s *Server, topic string, key, value []byte) record.Offset {
	t.Helper()
	p, err := s.broker.Partition(topic, 0)
	if err != nil {
		t.Fatal(err)
	}
	for !s.replication.Group(1).Leader().Local {
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(10 * time.Millisecond) // until the broker knows that it leads
	builder := record.NewBuilder()
	builder.Add(time.Now().UnixMilli(), key, value, nil)
	b, err := builder.AppendBatch(nil, &record.Codecs{})
	if err != nil {
		t.Fatal(err)
	}
	f := s.pool.Get(len(b))
	copy(f.Bytes(), b)
	done := make(chan broker.ProduceResult, 1)
	s.broker.Produce([]broker.ProduceBatch{{
		Partition: p, Batch: record.Batch(f.Bytes()), Frame: f, Receiver: broker.ReceiverFunc(func(r broker.ProduceResult) { done <- r }),
	}})
	r := <-done
	if r.Err != nil {
		t.Fatalf("produce: %v", r.Err)
	}
	return r.BaseOffset
}

// values reads all records of a topic's only partition as "offset=value".
func values(t *testing.T, s *Server, topic string) []string {
	t.Helper()
	p, err := s.broker.Partition(topic, 0)
	if err != nil {
		t.Fatal(err)
	}
	from, errStart := p.LogStart()
	end, errEnd := p.HighWatermark()
	if err := errors.Join(errStart, errEnd); err != nil {
		t.Fatal(err)
	}
	var list []string
	for from < end {
		result := s.broker.Fetch(t.Context(), &broker.FetchRequest{
			MaxBytes: 1 << 20, Partitions: []broker.FetchPartition{{Partition: p, Offset: from, MaxBytes: 1 << 20, LeaderEpoch: -1}},
		})
		if err := result.Partitions[0].Err; errors.Is(err, apierr.ErrNotLeader) { // not yet
			result.Release()
			time.Sleep(10 * time.Millisecond)
			continue
		} else if err != nil {
			t.Fatalf("fetch from %d of %d: %v", from, end, err)
		}
		for _, stored := range result.Partitions[0].Batches {
			for len(stored) > 0 {
				batch, rest, err := record.NextBatch(stored)
				if err != nil {
					t.Fatal(err)
				}
				for r, err := range (&record.Codecs{}).Records(batch, 1<<20) {
					if err != nil {
						t.Fatal(err)
					}
					list = append(list, fmt.Sprintf("%d=%s", batch.Offset(&r), r.Value))
				}
				from, stored = batch.LastOffset()+1, rest
			}
		}
		result.Release()
	}
	return list
}

func clone(t *testing.T, from, to vfs.FS, path string) {
	t.Helper()
	if err := to.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
	if ok, err := vfs.Clone(from, to, path, path); err != nil || !ok {
		t.Fatal(ok, err)
	}
}

// TestRecover removes parts of a single node's directory: the node reports the loss, does not start, and continues with the rest
// when the loss is accepted.
func TestRecover(t *testing.T) {
	const logFolder = DefaultData + "/log"
	for _, test := range []struct {
		name     string
		lose     func(t *testing.T, now, older vfs.FS)
		snapshot bool // taken after everything
		kept     int  // records of 20
		told     int  // how many are known to be lost
		next     record.Offset
	}{
		{"log", func(t *testing.T, now, _ vfs.FS) {
			if err := now.RemoveAll(logFolder); err != nil {
				t.Fatal(err)
			}
		}, false, 0, 20, 20},
		{"older log", func(t *testing.T, now, older vfs.FS) { clone(t, older, now, logFolder) }, false, 10, 10, 10},
		{"older log and snapshots", func(t *testing.T, now, older vfs.FS) { clone(t, older, now, logFolder) }, true, 10, 10, 10},
		{"older log without an index", func(t *testing.T, now, older vfs.FS) {
			clone(t, older, now, logFolder)
			if err := now.RemoveAll(DefaultData + "/index"); err != nil {
				t.Fatal(err)
			}
		}, true, 10, 0, 10}, // only the index knows where a partition ended
		{"raft", func(t *testing.T, now, _ vfs.FS) {
			if err := now.RemoveAll(DefaultData + "/raft"); err != nil {
				t.Fatal(err)
			}
		}, false, 20, 0, 20},
	} {
		t.Run(strings.ReplaceAll(test.name, " ", "-"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs, older, pipes := vfs.NewMem(), vfs.NewMem(), network.NewPipes()
				s := open(t, onDisk(fs, pipes))
				if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
					t.Fatal(err)
				}
				s.broker.View()
				var want []string
				for i := range 20 {
					if i == 10 {
						closeNode(t, s)
						clone(t, fs, older, DefaultData)
						s = open(t, onDisk(fs, pipes))
					}
					want = append(want, fmt.Sprintf("%d=%d", produce(t, s, "t", fmt.Sprint(i)), i))
				}
				if test.snapshot {
					for shard := range record.Shard(2) {
						if err := s.replication.Group(shard).Snapshot(); err != nil {
							t.Fatal(err)
						}
					}
				}
				closeNode(t, s)
				test.lose(t, fs, older)
				refused := func() {
					t.Helper()
					_, err := New(onDisk(fs, pipes))
					if _, lost := errors.AsType[*replication.LostError](err); !lost {
						t.Fatalf("the start says %v", err)
					}
				}
				refused()
				found, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs})
				if err != nil {
					t.Fatal(err)
				}
				t.Logf("%+v", found)
				refused() // nothing was accepted
				accepted, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true})
				if err != nil || !slices.Equal(accepted.Records, found.Records) || accepted.Cluster {
					t.Fatalf("accepted %+v, %v; found %+v", accepted, err, found)
				}
				lost := record.Offset(0)
				for _, l := range found.Records {
					lost += l.To - l.From
				}
				if int(lost) != test.told {
					t.Errorf("%d records are said to be lost: %+v", lost, found.Records)
				}
				s = open(t, onDisk(fs, pipes))
				if got := values(t, s, "t"); !slices.Equal(got, want[:test.kept]) {
					t.Errorf("left are %v, wanted %v", got, want[:test.kept])
				}
				if next := produce(t, s, "t", "new"); next != test.next {
					t.Errorf("a new record has offset %d, wanted %d", next, test.next)
				}
				all := values(t, s, "t")
				closeNode(t, s)
				if err := fs.RemoveAll(DefaultData + "/index"); err != nil { // the rebuilt one is the same
					t.Fatal(err)
				}
				s = open(t, onDisk(fs, pipes))
				if got := values(t, s, "t"); !slices.Equal(got, all) {
					t.Errorf("after the index was rebuilt: %v, before %v", got, all)
				}
				closeNode(t, s)
			})
		})
	}
}

// A trio is three nodes on disks and a network in memory.
type trio struct {
	t     *testing.T
	pipes *network.Pipes
	disks map[int32]vfs.FS
	nodes map[int32]*Server // that run

	change func(*Config) // of the nodes that start; may be nil
}

// newTrio starts three nodes with a topic t of one partition and ten records.
func newTrio(t *testing.T) *trio {
	t.Helper()
	c := &trio{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*Server{}}
	for id := range int32(3) {
		c.disks[id+1] = vfs.NewMem()
		c.start(id + 1)
	}
	c.ready()
	if _, err := c.leading().broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	for i := range 10 {
		produce(t, c.leading(), "t", fmt.Sprint(i))
	}
	time.Sleep(time.Second)
	return c
}

func (tr *trio) config(id int32) Config {
	host := fmt.Sprintf("n%d", id)
	config := Config{
		Node: id, Peers: map[int32]string{1: "n1:1", 2: "n2:1", 3: "n3:1"}, Storage: tr.disks[id], Network: tr.pipes.Host(host),
		SegmentBytes: 16 << 20, TailBytes: 1 << 20, Kafka: []Listener{{Bind: host + ":0"}}, HTTP: host + ":0",
	}
	if tr.change != nil {
		tr.change(&config)
	}
	return config
}

func (tr *trio) start(id int32) {
	tr.t.Helper()
	s, err := New(tr.config(id))
	if err != nil {
		tr.t.Fatalf("node %d: %v", id, err)
	}
	tr.nodes[id] = s
}

func (tr *trio) stop() {
	for _, s := range tr.nodes {
		closeNode(tr.t, s)
	}
	clear(tr.nodes)
}

func (tr *trio) ready() {
	tr.t.Helper()
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		var err error
		for _, s := range tr.nodes {
			err = errors.Join(err, s.Ready())
		}
		if err == nil {
			return
		}
		if time.Since(start) > time.Minute {
			tr.t.Fatal(err)
		}
	}
}

func (tr *trio) leading() *Server {
	for ; ; time.Sleep(10 * time.Millisecond) {
		for _, s := range tr.nodes {
			if s.replication.Group(1).Leader().Local {
				return s
			}
		}
	}
}

// check writes another record, and checks that all nodes have all.
func (tr *trio) check() {
	tr.t.Helper()
	if next := produce(tr.t, tr.leading(), "t", "10"); next != 10 {
		tr.t.Errorf("a new record has offset %d, wanted 10", next)
	}
	time.Sleep(time.Second)
	var want []string
	for i := range 11 {
		want = append(want, fmt.Sprintf("%d=%d", i, i))
	}
	if got := values(tr.t, tr.leading(), "t"); !slices.Equal(got, want) {
		tr.t.Errorf("there is %v, wanted %v", got, want)
	}
	for id, s := range tr.nodes {
		p, err := s.broker.Partition("t", 0)
		if err != nil {
			tr.t.Fatal(err)
		}
		if end, err := p.HighWatermark(); err != nil || int(end) != len(want) {
			tr.t.Errorf("node %d ends at %d, wanted %d: %v", id, end, len(want), err)
		}
	}
}

// TestRecoverMajority takes the disks of two nodes of three for good: the third one forms the cluster again from what it has,
// and the others join it with empty directories.
func TestRecoverMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		c.stop()
		c.disks[1], c.disks[3] = vfs.NewMem(), vfs.NewMem()
		c.start(1)
		c.start(2)
		time.Sleep(5 * time.Second)
		if err := c.nodes[2].Ready(); err == nil || !strings.Contains(err.Error(), "node 1 has lost its data, and node 3 is needed and does not answer") {
			t.Errorf("the survivor says: %v", err)
		}
		c.start(3)
		time.Sleep(5 * time.Second)
		if err := c.nodes[2].Ready(); err == nil || !strings.Contains(err.Error(), "stela recover") {
			t.Errorf("the survivor says: %v", err)
		}
		c.stop()
		found, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[2], Accept: true})
		if err != nil || !found.Cluster || len(found.Lost) > 0 || len(found.Records) > 0 {
			t.Fatalf("%+v, %v", found, err)
		}
		c.disks[1], c.disks[3] = vfs.NewMem(), vfs.NewMem()
		for id := range c.disks {
			c.start(id)
		}
		c.ready()
		c.check()
	})
}

// TestLostSegment takes the only segment with data from one node of three, without which its log cannot be opened.
func TestLostSegment(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		closeNode(t, c.nodes[2])
		before := c.nodes[2].replication.Incarnation()
		if err := c.disks[2].Remove(DefaultData + "/log/000000000001.segment"); err != nil {
			t.Fatal(err)
		}
		c.start(2)
		if c.nodes[2].replication.Incarnation() == before {
			t.Error("the node goes on as if nothing had happened")
		}
		c.ready()
		c.check()
	})
}

// A recovery leaves the records in snapshots and not in the Raft logs. Their loss must be noticed before the first start too.
func TestLogLostAfterRecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk, older, pipes := vfs.NewMem(), vfs.NewMem(), network.NewPipes()
		produceAndRecover := func() {
			s := open(t, onDisk(disk, pipes))
			if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
				t.Fatal(err)
			}
			produce(t, s, "t", "value")
			closeNode(t, s)
			if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: disk, Accept: true}); err != nil {
				t.Fatal(err)
			}
		}
		produceAndRecover()
		clone(t, disk, older, DefaultData+"/log")
		produceAndRecover()
		clone(t, older, disk, DefaultData+"/log")
		s, err := New(onDisk(disk, pipes))
		if err == nil {
			closeNode(t, s)
		}
		if _, lost := errors.AsType[*LostError](err); !lost {
			t.Errorf("the start says %v, want that data is lost", err)
		}
	})
}

// TestRecoverInterrupted cuts the power of a recovery before each of its disk operations: the node does not start before
// the recovery was run again, and then has the same as after one that was not interrupted.
func TestRecoverInterrupted(t *testing.T) {
	disk := vfs.NewCrashableMem()
	var want []string
	bubble.Test(t, func(t *testing.T) {
		older, pipes := vfs.NewMem(), network.NewPipes()
		s := open(t, onDisk(disk, pipes))
		if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			if i == 10 {
				closeNode(t, s)
				clone(t, disk, older, DefaultData)
				s = open(t, onDisk(disk, pipes))
			}
			want = append(want, fmt.Sprintf("%d=%d", produce(t, s, "t", fmt.Sprint(i)), i))
		}
		closeNode(t, s)
		clone(t, older, disk, DefaultData+"/log")
	})
	random := rand.New(rand.NewPCG(1, 2))
	whole := func(fs *vfs.MemFS, percent int) *vfs.MemFS {
		return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: random})
	}
	for step := 1; ; step++ {
		finished := false
		bubble.Test(t, func(t *testing.T) {
			fs := whole(disk, 100)
			var steps atomic.Int64
			var image atomic.Pointer[vfs.MemFS]
			failing := errorfs.Wrap(crashdisk.Disk{MemFS: fs}, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && steps.Add(1) == int64(step) {
					image.Store(whole(fs, step%2*100)) // all or nothing: Pebble relies on names reaching the disk in order
				}
				return nil // what comes after does not count
			}))
			_, err := Recover(RecoverConfig{Data: DefaultData, Storage: failing, Accept: true})
			left := image.Load()
			if err != nil {
				t.Fatal(err)
			}
			if finished = left == nil; finished {
				left = whole(fs, 0)
			}
			pipes := network.NewPipes()
			s, err := New(onDisk(left, pipes))
			if err != nil {
				if _, lost := errors.AsType[*LostError](err); !lost && !errors.Is(err, ErrRecovering) || finished {
					t.Fatalf("step %d: the start says %v", step, err)
				}
				if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: left, Accept: true}); err != nil {
					t.Fatalf("step %d: recover again: %v", step, err)
				}
				s = open(t, onDisk(left, pipes))
			}
			for s.Ready() != nil {
				time.Sleep(10 * time.Millisecond)
			}
			defer closeNode(t, s)
			if got := values(t, s, "t"); !slices.Equal(got, want[:10]) {
				t.Errorf("step %d: left are %v", step, got)
			}
			if next := produce(t, s, "t", "new"); next != 10 {
				t.Errorf("step %d: a new record has offset %d", step, next)
			}
		})
		if finished || t.Failed() {
			t.Logf("%d steps", step-1)
			return
		}
	}
}

// TestDamagedMajority removes a segment from two nodes of three, without which their logs cannot be opened. If both joined
// again as new members, nobody could lead any more. So each keeps its vote and says which nodes it waits for. When one of
// them has its file back, both return.
func TestDamagedMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		c.stop()
		segment := DefaultData + "/log/000000000001.segment"
		for _, id := range []int32{2, 3} {
			if err := c.disks[id].Rename(segment, "away"); err != nil {
				t.Fatal(err)
			}
		}
		c.start(1)
		for _, id := range []int32{2, 3, 2} {
			s, err := New(c.config(id))
			if s != nil {
				closeNode(t, s)
			}
			needed, ok := errors.AsType[*VoteNeededError](err)
			if !ok || !strings.Contains(needed.WaitingFor, fmt.Sprintf("node %d does not answer", 5-id)) {
				t.Fatalf("the start of node %d says: %v", id, err)
			}
		}
		if err := c.disks[3].Rename("away", segment); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		c.start(2)
		c.ready()
		c.check()
	})
}

// TestMountedAgain starts a node while the disk of its log is not mounted, so that it joins the cluster again, and later
// with that disk.
func TestMountedAgain(t *testing.T) {
	for _, test := range []struct {
		name  string
		lives int           // without the disk
		after time.Duration // that each has
	}{{"at once", 1, 0}, {"when it has caught up", 1, 20 * time.Second}, {"after two starts", 2, 20 * time.Second}} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTrio(t)
				defer c.stop()
				disk := c.disks[2]
				closeNode(t, c.nodes[2])
				if err := disk.Rename(DefaultData+"/log", "unmounted"); err != nil {
					t.Fatal(err)
				}
				for range test.lives {
					if err := disk.RemoveAll(DefaultData + "/log"); err != nil {
						t.Fatal(err)
					}
					c.start(2)
					time.Sleep(test.after)
					closeNode(t, c.nodes[2])
				}
				if err := disk.RemoveAll(DefaultData + "/log"); err != nil { // what was written beneath the mount is not seen
					t.Fatal(err)
				}
				if err := disk.Rename("unmounted", DefaultData+"/log"); err != nil {
					t.Fatal(err)
				}
				c.start(2)
				c.ready()
				c.check()
				time.Sleep(time.Minute)
				if names, err := disk.List(DefaultData + "/log"); err != nil || slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "former-") }) {
					t.Errorf("the log's directory holds %v, %v", names, err)
				}
			})
		})
	}
}

// TestRecoverCompacted gives a node the log that it had before its topic was compacted, with and without an index. After the loss
// is accepted, the old records are there, the topic is compacted again, and a deleted key does not return.
func TestRecoverCompacted(t *testing.T) {
	for _, keepIndex := range []bool{true, false} {
		t.Run(fmt.Sprint("index=", keepIndex), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs, older, pipes := vfs.NewMem(), vfs.NewMem(), network.NewPipes()
				s := open(t, onDisk(fs, pipes))
				create := meta.CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1}
				for name, value := range map[string]string{"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "60000"} {
					create.Configs = append(create.Configs, meta.Setting{Name: name, Value: &value})
				}
				if _, err := s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{create}}); err != nil {
					t.Fatal(err)
				}
				produceKeyed(t, s, "t", "deleted", "old value")
				produceKeyed(t, s, "t", "deleted", "")
				for i := range 20 {
					produceKeyed(t, s, "t", fmt.Sprint("key-", i%3), fmt.Sprint(i))
				}
				before := values(t, s, "t")
				closeNode(t, s)
				clone(t, fs, older, DefaultData)
				s = open(t, onDisk(fs, pipes))
				time.Sleep(time.Minute)
				if got, want := values(t, s, "t"), append([]string{"1="}, before[19:]...); !slices.Equal(got, want) {
					t.Errorf("after compaction: %v, wanted %v", got, want)
				}
				closeNode(t, s)
				clone(t, older, fs, DefaultData+"/log")
				if !keepIndex {
					if err := fs.RemoveAll(DefaultData + "/index"); err != nil {
						t.Fatal(err)
					}
				}
				if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: fs, Accept: true}); err != nil {
					t.Fatal(err)
				}
				s = open(t, onDisk(fs, pipes))
				if got := values(t, s, "t"); !slices.Equal(got, before) {
					t.Errorf("after the recovery: %v, wanted %v", got, before)
				}
				for i := range 3 {
					time.Sleep(2 * time.Minute)
					produceKeyed(t, s, "t", "key-0", fmt.Sprint("new ", i))
				}
				time.Sleep(2 * time.Minute)
				if got := values(t, s, "t"); len(got) != 3 || slices.Contains(got, "0=old value") {
					t.Errorf("compacted again: %v", got)
				}
				closeNode(t, s)
			})
		})
	}
}
