package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/offline"
)

// A backupScene is a cluster with two data shards. Node 1 leads one shard and node 2 all others,
// so that node 3 can lag in that one shard before its directory is recovered.
type backupScene struct {
	*trio
	// The transactional id and partition 0 of topic t are in shard 1. The group and partition 1
	// are in shard 2.
	id, group string
	producer  transaction.Producer
}

func newBackupScene(t *testing.T, lagging record.Shard) *backupScene {
	t.Helper()
	c := &backupScene{trio: &trio{
		t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*Server{},
		change: func(config *Config) { config.DataShards = 2 },
	}}
	for id := range int32(3) {
		c.disks[id+1] = vfs.NewMem()
		c.start(id + 1)
	}
	t.Cleanup(c.stop)
	c.ready()
	c.create("t")
	for shard := range record.Shard(3) {
		want := int32(2)
		if shard == lagging {
			want = 1
		}
		for leader := c.leader(shard); leader != c.nodes[want]; leader = c.leader(shard) {
			c.must(leader.replication.Group(shard).TransferLeadershipTo(t.Context(), want))
		}
	}
	time.Sleep(time.Second)
	for i := 0; c.id == "" || c.group == ""; i++ {
		name := fmt.Sprint("name", i)
		if c.coordinator(name) == c.leader(1).broker {
			c.id = name
		}
		if c.coordinator(name) == c.leader(2).broker {
			c.group = name
		}
	}
	return c
}

func (c *backupScene) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *backupScene) leader(shard record.Shard) *Server {
	for ; ; time.Sleep(10 * time.Millisecond) {
		for _, s := range c.nodes {
			if s.replication.Group(shard).Leader().Local {
				return s
			}
		}
	}
}

func (c *backupScene) coordinator(name string) *broker.Broker {
	node, _ := c.leader(1).broker.Coordinator(name)
	return c.nodes[node].broker
}

func (c *backupScene) create(topic string) {
	c.t.Helper()
	_, err := c.leader(0).broker.Metadata().CreateTopics(c.t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{{Name: topic, Partitions: 2, ReplicationFactor: -1}}})
	c.must(err)
	time.Sleep(100 * time.Millisecond)
}

func (c *backupScene) partition(topic string, number int32) (*Server, *broker.Partition) {
	c.t.Helper()
	s := c.leader(c.leader(0).broker.View().TopicByName(topic).Partitions[number].Shard)
	p, err := s.broker.Partition(topic, number)
	c.must(err)
	return s, p
}

func (c *backupScene) transactions() *transaction.Coordinator {
	coordinator, err := c.coordinator(c.id).Transactions(c.id)
	c.must(err)
	return coordinator
}

func (c *backupScene) init() {
	c.t.Helper()
	var err error
	c.producer, err = c.transactions().InitProducer(c.t.Context(), c.id, transaction.NoProducer, 10*time.Minute)
	c.must(err)
}

// write sends the first batch of the transaction to a partition.
func (c *backupScene) write(topic string, number int32, value string) {
	c.t.Helper()
	s, p := c.partition(topic, number)
	builder := record.NewBuilder()
	builder.ProducerID, builder.ProducerEpoch, builder.BaseSequence = c.producer.ID, c.producer.Epoch, 0
	builder.Add(time.Now().UnixMilli(), nil, []byte(value), nil)
	b, err := builder.AppendBatch(nil, nil)
	c.must(err)
	b[22] |= 0x10 // transactional
	record.Batch(b).SetCRC()
	f := s.pool.Get(len(b))
	copy(f.Bytes(), b)
	done := make(chan error, 1)
	s.broker.Produce([]broker.ProduceBatch{{
		Partition: p, Batch: record.Batch(f.Bytes()), Frame: f, TransactionalID: c.id, JoinsTransaction: true,
		Receiver: broker.ReceiverFunc(func(r broker.ProduceResult) { done <- r.Err }),
	}})
	c.must(<-done)
}

// run performs steps: "init", "0=v" and "1=v" write to a partition, "g=5" commits an offset in the
// transaction, "commit" and "abort" end it, and "lag" cuts node 3 off from the lagging shard.
func (c *backupScene) run(steps string) {
	c.t.Helper()
	for step := range strings.FieldsSeq(steps) {
		var err error
		switch step {
		case "init":
			c.init()
		case "lag":
			c.pipes.Block("n1", "n3")
		case "commit", "abort":
			c.producer, err = c.transactions().End(c.t.Context(), c.id, c.producer, step == "commit", true)
		case "g=5":
			_, err = c.coordinator(c.group).CommitInTransaction(c.t.Context(), c.id, c.producer.Epoch, true, &group.TransactionalCommit{
				ProducerID: c.producer.ID,
				Group:      c.group, Generation: -1, Retention: -1, Topics: []group.CommitTopic{{Name: "t", Partitions: []group.CommitPartition{{Offset: 5}}}},
			})
		default:
			c.write("t", int32(step[0]-'0'), step[2:])
		}
		c.must(err)
		time.Sleep(20 * time.Millisecond)
	}
}

// restore recovers a copy of node 3's directory, and starts it as a single node.
func (c *backupScene) restore() *Recovery {
	c.t.Helper()
	c.pipes.Block("n1", "n3")
	closeNode(c.t, c.nodes[3])
	delete(c.nodes, 3)
	c.stop()
	c.pipes.UnblockAll()
	return c.recoverNode(3)
}

func (c *backupScene) recoverNode(id int32) *Recovery {
	c.t.Helper()
	preview, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[id]})
	c.must(err)
	found, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[id], Accept: true})
	c.must(err)
	if fmt.Sprint(preview) != fmt.Sprint(found) {
		c.t.Errorf("the preview was %+v, the recovery %+v", preview, found)
	}
	c.change = func(config *Config) { config.Peers = nil }
	c.start(id)
	c.ready()
	time.Sleep(time.Second)
	return found
}

// committed returns the values that a consumer of committed records gets, if no transaction is open.
func (c *backupScene) committed(topic string, number int32) string {
	c.t.Helper()
	s, p := c.partition(topic, number)
	result := s.broker.Fetch(context.Background(), &broker.FetchRequest{
		MaxBytes: 1 << 20, Committed: true, Partitions: []broker.FetchPartition{{Partition: p, MaxBytes: 1 << 20, LeaderEpoch: -1}},
	})
	defer result.Release()
	got := &result.Partitions[0]
	if got.Err != nil || got.StableOffset != got.HighWatermark {
		c.t.Errorf("partition %d is stable up to %d of %d: %v", number, got.StableOffset, got.HighWatermark, got.Err)
	}
	var all string
	for stored := slices.Concat(got.Batches...); len(stored) > 0; {
		batch, rest, err := record.NextBatch(stored)
		c.must(err)
		stored = rest
		if batch.IsControl() || slices.ContainsFunc(got.Aborted, func(a broker.AbortedTransaction) bool {
			return a.ProducerID == batch.ProducerID() && a.First <= batch.BaseOffset() && batch.BaseOffset() < a.Last
		}) {
			continue
		}
		for r, err := range (&record.Codecs{}).Records(batch, 1<<20) {
			c.must(err)
			all += string(r.Value)
		}
	}
	return all
}

// state describes the two partitions and the group's offset.
func (c *backupScene) state() string {
	c.t.Helper()
	response, err := c.coordinator(c.group).Group(c.t.Context(), c.group, &group.OffsetFetch{
		Group: c.group, Stable: true, Topics: []group.FetchTopic{{Name: "t", Partitions: []int32{0}}},
	})
	c.must(err)
	offset := response.(*group.FetchResult).Topics[0].Partitions[0]
	if offset.Err != nil {
		c.t.Errorf("the group's offset: %v", offset.Err)
	}
	return fmt.Sprintf("%s|%s|%d", c.committed("t", 0), c.committed("t", 1), offset.Offset)
}

// The transactions commit offset 5, which is beyond the partition. A recovery moves it back to the end.
func TestRecoverTransactions(t *testing.T) {
	for _, test := range []struct {
		name    string
		lagging record.Shard
		steps   string
		want    string // see state
		listed  string
	}{
		{"nothing lags", 1, "init 0=a 1=a g=5 commit 0=b 1=b abort", "a|a|4", ""},
		{"ongoing", 1, "init 0=a 1=a g=5", "||-1", "aborted"},
		{"coordinator never saw the producer", 1, "lag init 1=a g=5", "||-1", "aborted"},
		{"coordinator is transactions behind", 1, "init 0=a 1=a commit lag 1=b abort 1=c abort 1=d", "a|a|-1", "aborted"},
		{"coordinator missed a member", 1, "init 0=a lag 1=a", "||-1", "aborted"},
		{"coordinator missed the commit", 1, "init 0=a 1=a lag commit", "a|a|-1", "torn t/0 unknown"},
		{"coordinator missed a whole transaction", 1, "init lag 0=a 1=a commit", "|a|-1", "torn unknown"},
		{"partition missed the commit", 2, "init 0=a 1=a lag commit 0=b commit", "ab|a|-1", "torn t/1"},
		{"partition missed the abort", 2, "init 0=a 1=a g=5 lag abort 0=b commit", "b||-1", "aborted"},
		{"partition missed whole transactions", 2, "init lag 0=a 1=a commit 0=b commit 0=c 1=c commit", "abc||-1", "torn t/1, torn t/1"},
		{"group missed the commit", 2, "init 0=a g=5 lag commit", "a||2", "torn group"},
		{"group missed the offsets", 2, "init lag 0=a g=5 commit", "a||-1", "torn group"},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newBackupScene(t, test.lagging)
				c.run(test.steps)
				found := c.restore()
				if got := describeTransactions(found); got != test.listed {
					t.Errorf("listed %q, want %q", got, test.listed)
				}
				if got := c.state(); got != test.want {
					t.Fatalf("committed are %q, want %q", got, test.want)
				}
				c.run("init 0=x 1=x commit") // Neither an old epoch nor an old sequence is in the way.
				if got, want := c.state(), strings.ReplaceAll(test.want, "|", "x|"); got != want {
					t.Errorf("after another transaction: %q, want %q", got, want)
				}
			})
		})
	}
}

func describeTransactions(found *Recovery) string {
	var all []string
	for _, listed := range found.Transactions {
		text := "aborted"
		if listed.Torn {
			text = "torn"
		} else if listed.Committed {
			text = "committed"
		}
		for _, part := range listed.Incomplete {
			if part.Group != "" {
				text += " group"
			} else {
				text += fmt.Sprintf(" %s/%d", part.Topic, part.Partition)
			}
		}
		if listed.PartsUnknown {
			text += " unknown"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// The index knows how a transaction ended, but the log has lost its markers.
func TestRecoverLostMarkers(t *testing.T) {
	for end, want := range map[string]struct{ state, listed string }{
		"abort":  {"||-1", "aborted"},
		"commit": {"a|a|-1", "torn t/0 t/1"},
	} {
		t.Run(end, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newBackupScene(t, 1)
				c.run("init 0=a 1=a")
				older := vfs.NewMem()
				clone(t, c.disks[3], older, DefaultData+"/log")
				c.run(end)
				c.stop()
				clone(t, older, c.disks[3], DefaultData+"/log")
				if got := describeTransactions(c.recoverNode(3)); got != want.listed {
					t.Errorf("listed %q, want %q", got, want.listed)
				}
				if got := c.state(); got != want.state {
					t.Errorf("committed are %q, want %q", got, want.state)
				}
			})
		})
	}
}

// After a crash, only the damage itself shows that the log of a single node has lost records.
func TestRecoverDamagedTransaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &backupScene{id: "id", group: "g", trio: &trio{
			t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{1: vfs.NewMem()}, nodes: map[int32]*Server{},
			change: func(config *Config) { config.DataShards, config.Peers = 2, nil },
		}}
		c.start(1)
		t.Cleanup(c.stop)
		c.ready()
		c.create("t")
		c.run("init 0=a 1=damaged g=5")
		crashed := vfs.NewMem()
		clone(t, c.disks[1], crashed, DefaultData)
		c.stop()
		c.disks[1] = crashed
		damageEntry(t, crashed, "damaged")
		if found := c.recoverNode(1); describeTransactions(found) != "aborted" {
			t.Errorf("%+v", found)
		}
		if _, err := c.transactions().End(t.Context(), c.id, c.producer, true, true); err == nil {
			t.Errorf("the producer has committed a part of its transaction: %s", c.state())
		}
	})
}

// damageEntry overwrites the header of the log entry whose first record has a value.
func damageEntry(t *testing.T, disk vfs.FS, value string) {
	t.Helper()
	const damagedBytes = 96 // They span the batch's header and the end of the entry's.
	names, err := disk.List(DefaultData + "/log")
	for _, name := range names {
		f, openErr := disk.OpenReadWrite(DefaultData+"/log/"+name, vfs.WriteCategoryUnspecified)
		if openErr != nil {
			t.Fatal(openErr)
		}
		stored, readErr := io.ReadAll(f)
		if at := bytes.Index(stored, []byte(value)); at >= 0 {
			_, err = f.WriteAt(bytes.Repeat([]byte{0xff}, damagedBytes), int64(at-damagedBytes))
		}
		if err = errors.Join(err, readErr, f.Close()); err != nil {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRecoverLaggingMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newBackupScene(t, record.Metadata)
		c.create("deleted")
		c.run("lag init")
		c.create("lost")
		c.write("deleted", 0, "a")
		c.write("lost", 0, "a")
		c.run("0=a commit")
		c.write("lost", 1, "b")
		_, err := c.leader(0).broker.Metadata().DeleteTopics(t.Context(), &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: "deleted"}}})
		c.must(err)
		time.Sleep(time.Second)
		old := c.producer
		if found := c.restore(); found.UnknownPartitions != 2 || describeTransactions(found) != "torn /0" {
			t.Errorf("%+v", found)
		}
		if c.nodes[3].broker.View().TopicByName("deleted") != nil {
			t.Error("a topic exists although its partitions were dropped")
		}
		c.create("new")
		if got := c.committed("new", 0) + c.committed("new", 1); got != "" {
			t.Errorf("a new topic has the records %q", got)
		}
		if c.init(); c.producer.ID <= old.ID {
			t.Errorf("producer id %d is handed out after %d", c.producer.ID, old.ID)
		}
	})
}

// grownTrio returns a cluster that node 1 has founded alone.
func grownTrio(t *testing.T) *trio {
	t.Helper()
	c := &trio{t: t, pipes: network.NewPipes(), nodes: map[int32]*Server{}, disks: map[int32]vfs.FS{1: vfs.NewMem(), 2: vfs.NewMem(), 3: vfs.NewMem()}}
	t.Cleanup(c.stop)
	c.change = func(config *Config) { config.Peers = nil }
	c.start(1)
	c.ready()
	if _, err := c.nodes[1].broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	produce(t, c.nodes[1], "t", "committed")
	c.stop()
	c.change = nil
	for id := range int32(3) {
		c.start(id + 1)
	}
	c.ready()
	time.Sleep(5 * time.Second)
	return c
}

func TestRecoverGrownCluster(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("snapshot ", snapshot), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := grownTrio(t)
				for shard := range record.Shard(2) {
					if snapshot {
						if err := c.nodes[1].replication.Group(shard).Snapshot(); err != nil {
							t.Fatal(err)
						}
					}
				}
				c.stop()
				for _, wasCluster := range []bool{true, false} { // The first recovery leaves a single node.
					before, errBefore := replication.ReadIdentity(c.disks[1], DefaultData)
					found, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[1], Accept: true})
					after, errAfter := replication.ReadIdentity(c.disks[1], DefaultData)
					if err := errors.Join(errBefore, err, errAfter); err != nil {
						t.Fatal(err)
					}
					if found.Cluster != wasCluster || (before.Cluster != after.Cluster) != wasCluster {
						t.Errorf("cluster: %v, want %v; the id was %v and is %v", found.Cluster, wasCluster, before.Cluster, after.Cluster)
					}
				}
			})
		})
	}
}

func TestOfflineReadOfGrownClusterOmitsUncommitted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := grownTrio(t)
		s := c.nodes[1]
		if c.leading() != s {
			t.Fatal("the founder does not lead")
		}
		for _, other := range []string{"n2", "n3"} {
			c.pipes.Block("n1", other)
			c.pipes.Block(other, "n1")
		}
		p, errPartition := s.broker.Partition("t", 0)
		builder := record.NewBuilder()
		builder.Add(time.Now().UnixMilli(), nil, []byte("uncommitted"), nil)
		b, err := builder.AppendBatch(nil, nil)
		if err := errors.Join(errPartition, err); err != nil {
			t.Fatal(err)
		}
		f := s.pool.Get(len(b))
		copy(f.Bytes(), b)
		s.broker.Produce([]broker.ProduceBatch{{Partition: p, Batch: record.Batch(f.Bytes()), Frame: f, Receiver: broker.ReceiverFunc(func(broker.ProduceResult) {})}})
		time.Sleep(10 * time.Second)
		c.stop()
		reader, err := offline.Open(offline.Config{FS: c.disks[1], Dir: DefaultData})
		if err != nil {
			t.Fatal(err)
		}
		_, ends, err := reader.Bounds("t")
		if err := errors.Join(err, reader.Close()); err != nil || !slices.Equal(ends, []record.Offset{1}) {
			t.Errorf("the topic ends at %v, want 1: %v", ends, err)
		}
	})
}
