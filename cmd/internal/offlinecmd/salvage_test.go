package offlinecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
)

// A failover has the home nodes 1 and 2 and the standby 3, on disks and a network in memory.
type failover struct {
	t     *testing.T
	pipes *network.Pipes
	disks map[int32]vfs.FS
	nodes map[int32]*server.Server // that run
}

// newFailover starts the nodes with the topics a and b, and with all leaders at home.
func newFailover(t *testing.T) *failover {
	f := &failover{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*server.Server{}}
	t.Cleanup(func() { f.stop(1, 2, 3) })
	for node := int32(1); node <= 3; node++ {
		f.disks[node] = vfs.NewMem()
		f.check(f.start(node, map[int32]string{1: "n1:1", 2: "n2:1", 3: "n3:1"}))
	}
	time.Sleep(5 * time.Second)
	f.create(1, "a")
	f.create(1, "b")
	f.leadFrom("east")
	return f
}

func (f *failover) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *failover) start(node int32, peers map[int32]string) error {
	host, rack := fmt.Sprint("n", node), map[bool]string{false: "east", true: "west"}[node == 3]
	s, err := server.New(server.Config{
		Node: node, Peers: peers, Cluster: host + ":1", Storage: f.disks[node], Network: f.pipes.Host(host), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
		Kafka: []server.Listener{{Bind: host + ":2"}}, HTTP: host + ":3", BrokerConfigs: map[string]string{"broker.rack": rack},
	})
	if err == nil {
		f.nodes[node] = s
	}
	return err
}

func (f *failover) stop(nodes ...int32) {
	for _, node := range nodes {
		if s := f.nodes[node]; s != nil {
			_ = s.Close() // A fenced node reports the fence.
			delete(f.nodes, node)
		}
	}
}

// dialFrom returns the network of a client on a node's machine.
func (f *failover) dialFrom(node int32) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return f.pipes.Host(fmt.Sprint("n", node)).Dial(ctx, address)
	}
}

func (f *failover) kafka(node int32, options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(fmt.Sprintf("n%d:2", node)), kgo.Dialer(f.dialFrom(node)))...)
	f.check(err)
	f.t.Cleanup(cl.Close)
	return cl
}

func (f *failover) create(node int32, topic string) {
	_, err := kadm.NewClient(f.kafka(node)).CreateTopic(f.t.Context(), 1, -1, nil, topic)
	f.check(err)
}

func (f *failover) leadFrom(rack string) {
	_, err := kadm.NewClient(f.kafka(1)).AlterBrokerConfigs(f.t.Context(), []kadm.AlterConfig{{Name: "leader.racks", Value: &rack}})
	f.check(err)
	time.Sleep(30 * time.Second)
}

// write stores records whose values begin with the name of their topic.
func (f *failover) write(cl *kgo.Client, values ...string) {
	f.t.Helper()
	for _, value := range values {
		r := &kgo.Record{Topic: value[:1], Key: []byte("k\xff"), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(value)}}}
		f.check(cl.ProduceSync(f.t.Context(), r).FirstErr())
	}
}

func (f *failover) begin(id string, values ...string) *kgo.Client {
	cl := f.kafka(1, kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	f.check(cl.BeginTransaction())
	f.write(cl, values...)
	return cl
}

func (f *failover) block() {
	for _, home := range []string{"n1", "n2"} {
		f.pipes.Block(home, "n3")
		f.pipes.Block("n3", home)
	}
}

func (f *failover) cut() {
	time.Sleep(time.Second)
	f.block()
	time.Sleep(10 * time.Second)
}

// takeOver lets the standby take over, and fence the others.
func (f *failover) takeOver() {
	f.stop(3)
	_, err := server.Recover(server.RecoverConfig{Data: server.DefaultData, Storage: f.disks[3], Accept: true, TakeOver: &server.TakeOver{Network: f.pipes.Host("n3")}})
	f.check(err)
	f.check(f.start(3, nil))
	f.pipes.UnblockAll()
	time.Sleep(10 * time.Second)
	f.stop(1, 2)
}

// undoTakeOver stops the standby, and starts the former cluster again.
func (f *failover) undoTakeOver() {
	f.stop(3)
	for _, node := range []int32{1, 2} {
		f.check(server.LiftFence(f.disks[node], server.DefaultData))
		f.check(f.start(node, map[int32]string{1: "n1:1", 2: "n2:1", 3: "n3:1"}))
	}
	time.Sleep(30 * time.Second)
}

// salvage returns the values that the command exports from a node, which it compares with the running cluster.
func (f *failover) salvage(node int32, cluster string) (values []string, err error) {
	running := slices.Max(slices.Collect(maps.Keys(f.nodes)))
	host := fmt.Sprint("n", running)
	library, err := client.New(client.Config{Brokers: []string{host + ":2"}, HTTP: []string{host + ":3"}, Dial: f.dialFrom(running)})
	f.check(err)
	defer library.Close()
	s := salvage{
		source: server.RecoverConfig{Data: server.DefaultData, Storage: f.disks[node]}, cluster: cluster,
		target: filepath.Join(f.t.TempDir(), "lost"), progress: backups.StartProgress(io.Discard, ""),
	}
	defer s.progress.Stop()
	report, err := s.run(f.t.Context(), successor{f.kafka(running), library})
	if err != nil {
		return nil, err
	}
	for _, topic := range report.Topics {
		text, err := os.ReadFile(topic.File)
		f.check(err)
		reader := recordline.Reader{OnTopic: func(*recordline.Topic) error { return nil }, OnEnd: func(int64) error { return nil }}
		f.check(reader.Read(strings.NewReader(string(text)), func(r *recordline.Record) error {
			if string(r.Key) != "k\xff" || len(r.Headers) != 1 || string(r.Headers[0].Value) != string(r.Value) {
				f.t.Errorf("%s has the key %q and the headers %q", r.Value, r.Key, r.Headers)
			}
			values = append(values, string(r.Value))
			return nil
		}))
	}
	slices.Sort(values)
	return values, nil
}

func TestSalvageExportsWhatTheSuccessorLacks(t *testing.T) {
	for name, test := range map[string]struct {
		want string
		run  func(*failover)
	}{
		"nothing": {"", func(f *failover) {
			f.write(f.kafka(1), "a-shared")
			f.cut()
			f.takeOver()
			f.write(f.kafka(3), "a-new")
		}},
		"plain records, and a new topic": {"a-lost b-lost c-lost", func(f *failover) {
			f.write(f.kafka(1), "a-shared")
			f.cut()
			f.create(1, "c")
			f.write(f.kafka(1), "a-lost", "b-lost", "c-lost")
			f.takeOver()
			f.create(3, "c")
			f.write(f.kafka(3), "a-new", "a-new", "c-new")
		}},
		"transactions": {"a-after-cut a-before-cut a-later b-before-cut", func(f *failover) {
			end := func(cl *kgo.Client, commit kgo.TransactionEndTry) { f.check(cl.EndTransaction(f.t.Context(), commit)) }
			spanning := f.begin("spanning", "a-shared")
			end(spanning, kgo.TryCommit)
			f.check(spanning.BeginTransaction())
			f.write(spanning, "a-before-cut", "b-before-cut")
			f.write(f.kafka(1), "a-shared")
			end(f.begin("between", "a-shared"), kgo.TryCommit)
			aborted := f.begin("aborted", "a-aborted")
			f.cut()
			f.write(spanning, "a-after-cut")
			f.write(aborted, "a-aborted")
			end(spanning, kgo.TryCommit)
			end(aborted, kgo.TryAbort)
			f.begin("open", "a-open")
			end(f.begin("later", "a-later"), kgo.TryCommit)
			f.takeOver()
		}},
		"the standby has led, and has kept records that were never committed": {"a-lost a-lost a-lost", func(f *failover) {
			f.leadFrom("west")
			stranded := f.kafka(3)
			f.write(stranded, "a-shared")
			time.Sleep(time.Second)
			f.block()
			for range 2 {
				stranded.Produce(f.t.Context(), &kgo.Record{Topic: "a", Value: []byte("a-stranded")}, nil)
			}
			time.Sleep(10 * time.Second)
			stranded.Close()
			f.write(f.kafka(1), "a-lost", "a-lost", "a-lost")
			f.takeOver()
			if ends, err := kadm.NewClient(f.kafka(3)).ListEndOffsets(f.t.Context(), "a"); err != nil || ends["a"][0].Offset != 3 {
				f.t.Fatalf("the standby has not kept the records: %v, %v", ends, err)
			}
		}},
		"the successor has deleted the records around the cut": {"a-lost a-lost", func(f *failover) {
			f.check(f.begin("t", "a-shared", "a-shared").EndTransaction(f.t.Context(), kgo.TryCommit))
			f.cut()
			f.write(f.kafka(1), "a-lost", "a-lost")
			f.takeOver()
			cl, all := f.kafka(3), kadm.Offsets{}
			f.write(cl, "a-new", "a-new", "a-new")
			all.AddOffset("a", 0, -1, -1)
			deleted, err := kadm.NewClient(cl).DeleteRecords(f.t.Context(), all)
			f.check(errors.Join(err, deleted.Error()))
			time.Sleep(2 * time.Minute)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				f := newFailover(t)
				test.run(f)
				for _, node := range []int32{1, 2} {
					before := f.disks[node].(*vfs.MemFS).String()
					if got, err := f.salvage(node, ""); err != nil || strings.Join(got, " ") != test.want {
						t.Errorf("node %d exports %v and %v, want %s", node, got, err, test.want)
					}
					if after := f.disks[node].(*vfs.MemFS).String(); after != before {
						t.Errorf("the files of node %d have changed from\n%s\nto\n%s", node, before, after)
					}
				}
			})
		})
	}
}

// The producer is told of its commit before the partitions have their markers.
func TestSalvageFindsACommitWithoutMarkers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFailover(t)
		f.cut()
		f.pipes.SetLink("n1", "n2", network.Link{RoundTrip: 20 * time.Millisecond})
		f.check(f.begin("t", "a-committed", "b-committed").EndTransaction(t.Context(), kgo.TryCommit))
		f.pipes.Block("n1", "n2")
		f.pipes.Block("n2", "n1")
		f.stop(1, 2)
		f.takeOver()
		cluster, err := kadm.NewClient(f.kafka(3)).BrokerMetadata(t.Context())
		f.check(err)
		for id, want := range map[string]string{"": "is not fenced", "another": "correct one of the two"} {
			if _, err := f.salvage(1, id); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("with --successor %q: got %v, want %q", id, err, want)
			}
		}
		for _, node := range []int32{1, 2} {
			if got, err := f.salvage(node, cluster.Cluster); err != nil || strings.Join(got, " ") != "a-committed b-committed" {
				t.Errorf("node %d exports %v and %v", node, got, err)
			}
		}
	})
}

func TestSalvageAfterMistakenTakeOver(t *testing.T) {
	for name, atHome := range map[string][]string{"the home region was idle": nil, "both regions took writes": {"a-home", "a-home", "a-home", "b-home"}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				f := newFailover(t)
				f.write(f.kafka(1), "a-shared", "b-shared")
				f.check(f.begin("t", "a-shared").EndTransaction(t.Context(), kgo.TryCommit))
				f.cut()
				f.write(f.kafka(1), atHome...)
				f.takeOver()
				f.create(3, "c")
				f.write(f.kafka(3), "a-west", "a-west", "c-west")
				f.undoTakeOver()
				home, err := kadm.NewClient(f.kafka(1)).BrokerMetadata(t.Context())
				f.check(err)
				const want = "a-west a-west c-west"
				if got, err := f.salvage(3, home.Cluster); err != nil || strings.Join(got, " ") != want {
					t.Errorf("the standby exports %v and %v, want %s", got, err, want)
				}
			})
		})
	}
}

func TestSalvageAdvisesNoImportOfTheAuditLog(t *testing.T) {
	report := salvageReport{Topics: []salvagedTopic{{Topic: server.AuditTopic, Records: 1, File: "lost/audit"}}}
	if text := fmt.Sprint(*report.tables()[0]); !strings.Contains(text, "lost/audit cannot be imported") {
		t.Errorf("the report is %s", text)
	}
}

func TestSalvageAdvisesNoImportOfSchemas(t *testing.T) {
	report := salvageReport{Topics: []salvagedTopic{{Topic: "_schemas", Records: 1, File: "lost/schemas"}}}
	if text := fmt.Sprint(*report.tables()[0]); !strings.Contains(text, "do not import lost/schemas") {
		t.Errorf("the report is %s", text)
	}
}

func TestSalvageRejectsAnotherCluster(t *testing.T) {
	err := new(salvage).checkSuccessor(&server.FencedError{Cluster: "successor", Address: "c:33145"}, "drill")
	if err == nil || !strings.Contains(err.Error(), "fenced by cluster successor at c:33145") {
		t.Errorf("got %v", err)
	}
}
